/** Starts the page of the console in the browser. */
import { h, render } from 'preact';
import { App } from './app.tsx';
import { keepToken } from './server-calls.ts';

keepToken();
// A new address in an open page only changes the part after the #.
addEventListener('hashchange', () => keepToken() && location.reload());
render(h(App, null), document.body);
