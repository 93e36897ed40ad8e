import type { JSX } from 'preact';
import { useState } from 'preact/hooks';
import { call } from './server-calls.ts';

/** The form that asks users for their token. */
export function Login(): JSX.Element {
  const [token, setToken] = useState('');
  const [problem, setProblem] = useState<string>();
  const [isTrying, setTrying] = useState(false);
  const logIn = async (): Promise<void> => {
    setTrying(true);
    try {
      await call('login', { token: token.trim() });
      location.reload();
    } catch (error) {
      setProblem((error as Error).message);
      setTrying(false);
    }
  };
  return (
    <form
      class="login"
      onSubmit={(event) => {
        event.preventDefault();
        void logIn();
      }}
    >
      <h1>Log in to Tuplet</h1>
      <label>
        Access token or JSON Web Token
        <input
          type="password"
          autocomplete="current-password"
          required
          autofocus
          onInput={({ currentTarget }) => setToken(currentTarget.value)}
        />
      </label>
      <button type="submit" disabled={isTrying}>
        Log in
      </button>
      {problem !== undefined && (
        <p class="failure" role="alert">
          {problem}
        </p>
      )}
      <p class="hint">
        You have the rights of this token. An administrator can create one with{' '}
        <code>tuplet token create USER</code>
      </p>
    </form>
  );
}
