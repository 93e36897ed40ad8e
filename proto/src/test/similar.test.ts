import test from 'ava';
import { areTagsAlike } from '../similar.ts';

/** The pairs, such as `a/b`, that are alike in any direction. */
function alike(pairs: readonly string[]): readonly string[] {
  return pairs.filter((pair) => {
    const [one = '', other = ''] = pair.split('/');
    return areTagsAlike(one, other) || areTagsAlike(other, one);
  });
}

test('tags that differ in case, separators, a plural or one letter are alike', (t) => {
  const pairs = 'emial/email ordre/order Orders/order sendMail/send-mail thumbnal/thumbnail';
  t.deepEqual(alike(pairs.split(' ')), pairs.split(' '));
});

test('tags that programs use side by side are not alike', (t) => {
  const pairs =
    'square/squared order/ordered send/sent order/order_done v1-mail/v2-mail mail-eu/mail-us get/set';
  t.deepEqual(alike(pairs.split(' ')), []);
});
