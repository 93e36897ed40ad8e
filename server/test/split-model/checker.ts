/** A model checker: visits each state of a scenario, breadth first, until a guarantee breaks. */

/** Whether a mechanism is switched on. */
export type On = (mechanism: string) => boolean;

export interface Step {
  readonly name: string;
  readonly isOptional: boolean;
  /** Changes the state for which the step was created. */
  readonly run: () => void;
}

export type Steps = Generator<Step>;

/** A state is plain JSON. */
export interface Scenario<State> {
  /** For each mechanism, the guarantee that breaks without it. */
  readonly needs: Readonly<Record<string, string>>;
  readonly starts: readonly State[];
  steps(state: State, on: On): Steps;
  /** Checks a state that only optional steps can change. */
  atRest?(state: State): void;
}

/** A step that happens sooner or later. */
export function must(name: string, run: () => void): Step {
  return { name, isOptional: false, run };
}

/** A step that may never happen, such as a fault. */
export function may(name: string, run: () => void): Step {
  return { name, isOptional: true, run };
}

class BrokenGuarantee extends Error {}

export function ensure(holds: boolean, guarantee: string): void {
  if (!holds) throw new BrokenGuarantee(guarantee);
}

export interface Verdict {
  readonly states: number;
  readonly broken?: string;
  /** A shortest counterexample: its first state, and then its steps. */
  readonly trace: readonly string[];
}

export function check<State>(scenario: Scenario<State>, on: On): Verdict {
  const traces = new Map<string, string[]>();
  for (const start of scenario.starts) traces.set(JSON.stringify(start), [JSON.stringify(start)]);
  // A loop over a map also visits the entries that are added meanwhile.
  for (const [json, trace] of traces) {
    let running: string[] = [];
    try {
      let isAtRest = true;
      let state: State = JSON.parse(json);
      let steps = [...scenario.steps(state, on)];
      for (let index = 0; index < steps.length; index += 1) {
        const { name, isOptional, run } = steps[index] as Step;
        running = [name];
        run();
        const next = JSON.stringify(state);
        if (next === json) continue;
        if (!isOptional) isAtRest = false;
        if (!traces.has(next)) traces.set(next, [...trace, name]);
        // The step has changed its state, so the next one needs a fresh copy.
        state = JSON.parse(json);
        steps = [...scenario.steps(state, on)];
      }
      running = [];
      if (isAtRest) scenario.atRest?.(state);
    } catch (error) {
      if (!(error instanceof BrokenGuarantee)) throw error;
      return { states: traces.size, broken: error.message, trace: [...trace, ...running] };
    }
  }
  return { states: traces.size, trace: [] };
}
