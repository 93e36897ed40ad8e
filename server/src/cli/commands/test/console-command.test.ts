import test from 'ava';
import { chooseAuthenticator } from '../console-command.ts';

test('a console for other machines needs a certificate', async (t) => {
  const options = { server: '', readOnly: false };
  const rejected = (more: object) =>
    t.throwsAsync(
      chooseAuthenticator({ ...options, listen: '0.0.0.0:7480', ...more }, {} as never),
    );
  t.regex((await rejected({}))?.message ?? '', /--tls-cert .* ssh -L 7480:127\.0\.0\.1:7480 HOST/);
  t.regex((await rejected({ tlsKey: 'page.key' }))?.message ?? '', /set both/);
});
