/**
 * Answers questions. With arguments, it asks them and prints the answers:
 *
 *     node client/dist/examples/request-reply.js
 *     node client/dist/examples/request-reply.js 'what is a tuple?' 'who is there?'
 *
 * Start several processes that answer, and kill some of them: each question still gets one answer.
 */
import { randomUUID } from 'node:crypto';
import { setTimeout as pause } from 'node:timers/promises';
import { open, t } from 'tuplet';

const { TUPLET_SERVER = './data' } = process.env;
const patienceMs = 60_000;

await using space = await open(TUPLET_SERVER, { name: 'request-reply' });
const questions = process.argv.slice(2);
if (questions.length === 0) await serve();
else for (const answer of await Promise.all(questions.map(ask))) console.log(answer);

async function ask(question: string): Promise<string> {
  const id = randomUUID();
  await space.write(['request', id, question], { leaseMs: patienceMs });
  const reply = await space.take(['reply', id, t.string], { waitMs: patienceMs });
  if (reply === undefined) throw new Error(`no answer to: ${question}`);
  return reply[2];
}

async function serve(): Promise<void> {
  const worker = space.worker(['request', t.string, t.string], async ([, id, question], claim) => {
    console.log(`answering: ${question}`);
    await pause(300); // the work
    // The lease removes the reply if the process that asked no longer exists.
    await claim.complete([['reply', id, question.toUpperCase()]], { leaseMs: patienceMs });
  });
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => worker.close());
  await worker.done;
}
