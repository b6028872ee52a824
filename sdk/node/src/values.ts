import type { CellKind } from "./table.js";

/** The parameters that depend on the player or the time; see docs/socket.md. @internal */
export interface Values {
  readonly now_ms: number;
  readonly next_change_ms?: number;
  readonly player?: string;
  readonly arms?: Readonly<Record<string, string>>;
  readonly params: Readonly<Record<string, Choices>>;
  readonly windows: Readonly<Record<number, { readonly edges: readonly number[]; readonly until_ms: number | null }>>;
}

/** @internal */
export interface Choices {
  readonly type: CellKind;
  readonly enum?: number;
  readonly form: "one" | "text" | "list";
  readonly choices: readonly Choice[];
}

/** @internal */
export interface Choice {
  readonly from_ms: number | null;
  readonly until_ms: number | null;
  readonly during: number | null;
  readonly variant: string;
  readonly items: readonly { readonly raw: string; readonly text: string }[];
}

/** The choice that applies now; `undefined` if the known schedule has run out. @internal */
export function choose<T extends Choice>(values: Values | undefined, choices: readonly T[] | undefined): T | undefined {
  if (values === undefined || choices === undefined || choices.length === 1) {
    return choices?.[0];
  }
  // A clock behind the agent's must not undo a change that `onChange` has announced.
  const now = Math.max(Date.now(), values.now_ms);
  for (const choice of choices) {
    if (now < (choice.from_ms ?? 0) || now >= (choice.until_ms ?? Infinity)) {
      continue;
    }
    if (choice.during === null) {
      return choice;
    }
    const windows = values.windows[choice.during];
    if (windows === undefined || now >= (windows.until_ms ?? Infinity)) {
      return undefined;
    }
    if (windows.edges.findIndex((edge) => edge > now) % 2 === 1) {
      return choice;
    }
  }
  return undefined;
}
