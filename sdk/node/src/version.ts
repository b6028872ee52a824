import type { Catalog, Content } from "./content.js";
import { Read, type Reads } from "./progress.js";
import { type Cell, cell, type Table } from "./table.js";
import { type Choice, type Choices, choose, type Values } from "./values.js";

/** A type of the rule language. */
export type Kind = "bool" | "int" | "decimal" | "duration" | "instant" | "enum" | "symbol";

/** A parameter, or a value of an outcome. */
export interface Value {
  readonly name: string;
  readonly kind: Kind;
  /** Exact: a decimal times 1,000,000, milliseconds, an index, 0 or 1. */
  readonly raw: bigint;
  /** The converted value: durations and instants are milliseconds; enum values and symbols are
   * strings. */
  readonly value: boolean | number | string;
}

/** A name and its type. */
export interface Slot {
  readonly name: string;
  readonly type: Kind;
  readonly enum?: number;
}

/** The agent's description of a version; everything is addressed by index. */
export interface About {
  readonly channel: string;
  readonly ruleset: string;
  readonly version: string;
  readonly generation: number;
  readonly digest: string;
  readonly schema: string;
  readonly off: readonly string[];
  /** @internal */
  readonly content?: Catalog;
  /** @internal */
  readonly values?: Values;
  /** @internal */
  readonly names?: boolean;
  readonly params: readonly (Slot & { readonly raw: string })[];
  readonly enums: readonly { readonly values: readonly string[] }[];
  readonly symbols: readonly string[];
  readonly triggers: readonly {
    readonly name: string;
    readonly shape: number;
    readonly fields: readonly Slot[];
  }[];
  readonly counters: readonly string[];
  readonly timers: readonly string[];
  readonly pity: readonly (readonly [string, string])[];
  readonly fragments: readonly {
    readonly rules: readonly {
      readonly name: string;
      readonly outcomes: readonly {
        readonly name: string;
        readonly audience: "caller" | "cluster";
        readonly payload: readonly Slot[];
      }[];
    }[];
  }[];
}

/** A choice with its value in the parameter's form. @internal */
type Converted = Choice & { one?: Value; text?: string; list?: readonly Cell[] };

/**
 * An immutable snapshot of the live rules in one zone and shard. Its parameters follow their schedules and match no
 * audience, unless `Rules.for` returned it.
 */
export class Version {
  readonly #params: ReadonlyMap<string, Value>;
  readonly #content: Content;
  readonly #choices = new Map<string, readonly Converted[]>();

  /** @internal */
  constructor(
    readonly about: About,
    content: Content,
    params?: ReadonlyMap<string, Value>,
  ) {
    this.#content = content;
    this.#params = params ?? new Map(about.params.map((param) => [param.name, this.meaning(param, BigInt(param.raw))]));
    for (const [name, param] of Object.entries(about.values?.params ?? {})) {
      const choices = param.choices.map((choice) => this.#convert(name, param, choice));
      this.#choices.set(name, choices);
    }
  }

  #convert(name: string, param: Choices, choice: Choice): Converted {
    const { type, form } = param;
    if (form === "list") {
      const cells = choice.items.map(({ raw, text }) => cell(name, type, BigInt(raw), text));
      return { ...choice, list: Object.freeze(cells) };
    }
    const { raw, text } = choice.items[0] ?? { raw: "0", text: "" };
    return type === "text" ? { ...choice, text } : { ...choice, one: this.meaning({ ...param, name, type }, BigInt(raw)) };
  }

  #choose(name: string): Converted | undefined {
    return choose(this.about.values, this.#choices.get(name));
  }

  /** @internal */
  with(values: Values): Version {
    return new Version({ ...this.about, values }, this.#content, this.#params);
  }

  /** The id of the player given to `Rules.for`, as contexts take it; otherwise 0. */
  get player(): bigint {
    return BigInt(this.about.values?.player ?? 0);
  }

  /** The player's arm of an experiment; `undefined` unless the player is enrolled. */
  arm(experiment: string): string | undefined {
    const arm = this.about.values?.arms?.[experiment];
    return typeof arm === "string" ? arm : undefined;
  }

  /** The first scheduled change after this snapshot was taken, in milliseconds since 1970. */
  get nextChangeMs(): number | undefined {
    return this.about.values?.next_change_ms;
  }

  /**
   * The source of a parameter's value, for analytics: the variant of a targeted override, or else `default`, `zone`,
   * `shard` or `zone and shard`.
   */
  variant(name: string): string | undefined {
    const isListed = this.#params.has(name) || this.#content.texts.has(name) || this.#content.lists.has(name);
    return this.#choose(name)?.variant ?? (isListed ? "default" : undefined);
  }

  /** @internal */
  get reads(): Reads {
    return this.#content.reads;
  }

  /** `RULESET/NAME`. */
  get channel(): string {
    return this.about.channel;
  }

  /** The semantic version. */
  get version(): string {
    return this.about.version;
  }

  /** Its position in the channel's history. */
  get generation(): number {
    return this.about.generation;
  }

  /** Equals the constant in code generated for this version's schema. */
  get schema(): string {
    return this.about.schema;
  }

  /** Rules and fragments that a kill switch disables. */
  get off(): readonly string[] {
    return this.about.off;
  }

  /** A parameter's value in the game's zone and shard. For text and lists, see `text` and `list`. */
  param(name: string): Value | undefined {
    return this.reads.param(name, this.#choose(name)?.one ?? this.#params.get(name));
  }

  /** The value of a text parameter in the game's zone and shard. */
  text(name: string): string | undefined {
    return this.reads.param(name, this.#choose(name)?.text ?? this.#content.texts.get(name));
  }

  /** A parameter's value or text. One of another JavaScript type is a failed read. @internal */
  typed(name: string, type: string): Value["value"] | undefined {
    const choice = this.#choose(name);
    const value = (choice?.one ?? this.#params.get(name))?.value ?? choice?.text ?? this.#content.texts.get(name);
    return this.reads.param(name, typeof value === type ? value : undefined);
  }

  /** The items of a list parameter in the game's zone and shard. */
  list(name: string): readonly Cell[] | undefined {
    return this.reads.param(name, this.#choose(name)?.list ?? this.#content.lists.get(name));
  }

  /** A data table; `undefined` if this version has none of that name, or the `content` option excludes it. */
  table(name: string): Table | undefined {
    return this.reads.table(this.reads.names.tables, name, this.#content.tables.get(name));
  }

  /** The names of the data tables, in ascending order. */
  tables(): string[] {
    return [...this.#content.tables.keys()];
  }

  /**
   * The bytes of a file, by a path such as `config/server.yaml`; `undefined` if this version has none at that
   * path, or the `content` option excludes it. Versions share the bytes, so do not modify them.
   */
  file(path: string): Uint8Array | undefined {
    return this.reads.count(Read.file, path, this.#content.files.get(path));
  }

  /** The paths of the files, in ascending order. */
  files(): string[] {
    return [...this.#content.files.keys()];
  }

  /** Whether both decide alike and came about in the same way: an agent that starts again tells them anew. @internal */
  isSame(other: Version): boolean {
    const { digest, generation, off } = other.about;
    const { about } = this;
    const isSameRelease = about.digest === digest && about.generation === generation;
    return isSameRelease && this.nextChangeMs === other.nextChangeMs && about.off.join() === off.join();
  }

  /**
   * Reads parameters for generated code: `new Params(version.reader(TYPED_PARAMS))`. A value that the code would
   * misread is a failed read.
   */
  reader(names: readonly string[]): (index: number) => bigint | undefined {
    return (index) => {
      const typed = names[index] ?? "";
      const [name = "", kind, values] = typed.split(":");
      const value = this.#choose(name)?.one ?? this.#params.get(name);
      const fits = value !== undefined && (kind === undefined || hasType(value, kind, values));
      return this.reads.param(name, fits ? value.raw : undefined, typed);
    };
  }

  /** @internal */
  meaning(slot: Slot, raw: bigint): Value {
    const { name, type: kind } = slot;
    const text = (names: readonly string[] | undefined): string => names?.[Number(raw)] ?? `#${String(raw)}`;
    switch (kind) {
      case "bool":
        return { name, kind, raw, value: raw !== 0n };
      case "decimal":
        return { name, kind, raw, value: Number(raw) / 1e6 };
      case "enum":
        return { name, kind, raw, value: text(this.about.enums[slot.enum ?? -1]?.values) };
      case "symbol":
        return { name, kind, raw, value: text(this.about.symbols) };
      default:
        return { name, kind, raw, value: Number(raw) };
    }
  }
}

/** The most enum values that a typed name lists. */
const TYPED_VALUES_MAX = 200;

/** Compares a value with the parts of a typed name: `coins:int`, or `tier:enum:common,rare`. */
function hasType(value: Value, kind: string, values: string | undefined): boolean {
  const at = Number(value.raw);
  const isSame = values === undefined || at >= TYPED_VALUES_MAX || values.split(",")[at] === value.value;
  return value.kind === kind && isSame;
}
