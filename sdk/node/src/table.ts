import { Reads } from "./progress.js";
import type { Kind } from "./version.js";

/** The size of an end offset, and of the length before each text in a list. */
const OFFSET_BYTES = 4;

/** The type of a table cell, or of the items of a list. */
export type CellKind = Kind | "text";

/** The value of a table cell, or an item of a list. */
export interface Cell {
  /** The name of its column or parameter. */
  readonly name: string;
  readonly kind: CellKind;
  /** Exact: a decimal times 1,000,000, milliseconds, an index, 0 or 1. It is 0 for text and symbols. */
  readonly raw: bigint;
  /** The converted value: durations and instants are milliseconds; text, enum values and symbols are strings. */
  readonly value: boolean | number | string;
}

/** A column of a data table. */
export interface Column {
  readonly name: string;
  /** The type of a cell, or of each item if `list` is set. */
  readonly kind: CellKind;
  readonly list: boolean;
  /** Whether a cell may be empty. */
  readonly optional: boolean;
  /** The names of an enum's values, by index; empty for other types. */
  readonly values: readonly string[];
}

/** The agent's description of a table. @internal */
export interface TableEntry {
  readonly name: string;
  readonly key: number;
  readonly part: string;
  readonly rows: number;
  readonly columns: readonly (Omit<Column, "kind"> & { type: CellKind; min: string; max: string })[];
}

/** A column with its place in a row; see docs/socket.md. */
interface Field extends Column {
  readonly min: bigint;
  readonly isText: boolean;
  readonly at: number;
  /** The size of a raw value. */
  readonly width: number;
  /** The index of its presence bit. */
  readonly bit: number;
  /** The position of the previous end offset. */
  readonly previous: number | undefined;
}

/** A data table of one version. It is immutable, and reading it needs no round trip. */
export class Table implements Iterable<Row> {
  readonly name: string;
  /** The columns, in the order of their declaration. */
  readonly columns: readonly Column[];
  /** The index of the key column. */
  readonly key: number;
  readonly #rows: Rows;
  /** The offset of each row. */
  readonly #starts: Uint32Array;

  /** @internal */
  constructor(entry: TableEntry, bytes: Buffer) {
    this.name = entry.name;
    this.key = entry.key;
    this.#rows = new Rows(entry, bytes);
    this.columns = this.#rows.fields.map(({ name, kind, list, optional, values }) => {
      return { name, kind, list, optional, values };
    });
    this.#starts = new Uint32Array(entry.rows);
    for (let row = 0, start = 0; row < entry.rows; row++) {
      this.#starts[row] = start;
      start = this.#rows.next(start);
    }
  }

  /** The number of rows. */
  get size(): number {
    return this.#starts.length;
  }

  /** The index of a column, which is valid for this version only. */
  column(name: string): number | undefined {
    return this.#rows.index(name);
  }

  /** Counts lookups of columns towards the latest version that has this table. @internal */
  countIn(reads: Reads): void {
    this.#rows.reads = reads;
    this.#rows.names = reads.names.group(`table.${this.name}.`);
  }

  /**
   * The row with this key: a number or a bigint if the key column is an int, otherwise the text, the symbol or
   * the name of the enum value. It takes O(log rows) time.
   */
  row(key: string | number | bigint): Row | undefined {
    const compare = this.#rows.comparison(this.key, key);
    for (let [low, high] = [0, this.size]; compare !== undefined && low < high; ) {
      const middle = (low + high) >>> 1;
      const order = compare(this.#starts[middle] ?? 0);
      if (order === 0) {
        return this.at(middle);
      } else if (order < 0) {
        low = middle + 1;
      } else {
        high = middle;
      }
    }
    return undefined;
  }

  /** The row with a key of several columns, in the order of the key. An enum part is the value's name. */
  rowByParts(...parts: readonly (string | number | bigint | boolean)[]): Row | undefined {
    return this.row(parts.map((part) => String(part).replace(/[\\,]/g, "\\$&")).join(","));
  }

  /** The row at a position from 0 to `size - 1`. Rows are in ascending order of their keys. */
  at(position: number): Row | undefined {
    const start = this.#starts[position];
    return start === undefined ? undefined : new Row(this.#rows, start);
  }

  /** The rows, in ascending order of their keys. */
  *[Symbol.iterator](): Iterator<Row> {
    for (const start of this.#starts) {
      yield new Row(this.#rows, start);
    }
  }
}

/** A row of a data table. Its cells are decoded when they are read. */
export class Row {
  readonly #rows: Rows;
  readonly #start: number;

  /** @internal */
  constructor(rows: Rows, start: number) {
    this.#rows = rows;
    this.#start = start;
  }

  /** The value in a column, by name or index; `undefined` for an empty cell, a list or an unknown column. */
  cell(column: string | number): Cell | undefined {
    const [rows, start] = [this.#rows, this.#start];
    const field = rows.present(start, column);
    if (field === undefined || field.list) {
      return undefined;
    }
    return field.isText
      ? rows.text(field, rows.end(start, field.previous), rows.end(start, field.at))
      : rows.number(field, start + field.at);
  }

  /** The list in a column, by name or index; `undefined` for an empty cell, a single value or an unknown column. */
  list(column: string | number): Cell[] | undefined {
    const [rows, start] = [this.#rows, this.#start];
    const field = rows.present(start, column);
    if (field?.list !== true) {
      return undefined;
    }
    const items: Cell[] = [];
    for (let at = rows.end(start, field.previous), next; at < rows.end(start, field.at); at = next) {
      next = at + (field.isText ? OFFSET_BYTES + rows.bytes.readUInt32LE(at) : field.width);
      items.push(field.isText ? rows.text(field, at + OFFSET_BYTES, next) : rows.number(field, at));
    }
    return items;
  }
}

/** The encoded rows of a table, and their layout. A row is identified by its offset, `start`. */
class Rows {
  readonly fields: Field[] = [];
  readonly indexes = new Map<string, number>();
  /** @internal */
  reads = new Reads();
  /** The columns that have been looked up. */
  names = new Set<string>();
  /** The length of a row's presence bits and fields. */
  readonly #fixed: number;
  /** The position of a row's last end offset. */
  readonly #last: number | undefined;

  constructor(
    { columns }: TableEntry,
    readonly bytes: Buffer,
  ) {
    let [at, bit] = [Math.ceil(columns.filter(({ optional }) => optional).length / 8), 0];
    for (const column of columns) {
      const [kind, min] = [column.type, BigInt(column.min)];
      const width = [1, 2, 4].find((size) => (BigInt(column.max) - min) >> BigInt(8 * size) === 0n) ?? 8;
      const isText = kind === "text" || kind === "symbol";
      this.indexes.set(column.name, this.fields.length);
      this.fields.push({ ...column, kind, min, isText, at, width, bit, previous: this.#last });
      this.#last = isText || column.list ? at : this.#last;
      at += isText || column.list ? OFFSET_BYTES : width;
      bit += Number(column.optional);
    }
    this.#fixed = at;
  }

  index(name: string): number | undefined {
    return this.reads.table(this.names, name, this.indexes.get(name));
  }

  /** The offset of the row after this one. */
  next(start: number): number {
    return this.end(start, this.#last);
  }

  /** The offset that the end offset at `position` points to; without one, the end of the row's fields. */
  end(start: number, position: number | undefined): number {
    return start + (position === undefined ? this.#fixed : this.bytes.readUInt32LE(start + position));
  }

  /** A column's field, if the row has a value in it. */
  present(start: number, column: string | number): Field | undefined {
    const field = this.fields[typeof column === "string" ? (this.index(column) ?? -1) : column];
    if (field?.optional !== true) {
      return field;
    }
    return this.bytes.readUInt8(start + (field.bit >> 3)) & (1 << (field.bit & 7)) ? field : undefined;
  }

  text(field: Field, from: number, to: number): Cell {
    return cell(field.name, field.kind, 0n, this.bytes.toString("utf8", from, to));
  }

  number(field: Field, at: number): Cell {
    const raw = this.#raw(field, at);
    return cell(field.name, field.kind, raw, field.kind === "enum" ? (field.values[Number(raw)] ?? "") : "");
  }

  #raw({ min, width }: Field, at: number): bigint {
    return min + (width === 8 ? this.bytes.readBigUInt64LE(at) : BigInt(this.bytes.readUIntLE(at, width)));
  }

  /** A function that orders a row's key against `key`; `undefined` if no row can have that key. */
  comparison(column: number, key: string | number | bigint): ((start: number) => number) | undefined {
    const field = this.fields[column];
    if (field === undefined || (field.kind === "int") === (typeof key === "string")) {
      return undefined;
    }
    if (typeof key !== "string") {
      return (start) => {
        const raw = this.#raw(field, start + field.at);
        // NaN is neither less nor greater, and must match no row.
        return raw > key ? 1 : raw >= key ? 0 : -1;
      };
    }
    // Rows are ordered by UTF-8 bytes, which differs from the order of JavaScript strings.
    const wanted = Buffer.from(key);
    return field.isText
      ? (start) => -wanted.compare(this.bytes, this.end(start, field.previous), this.end(start, field.at))
      : (start) => -wanted.compare(Buffer.from(String(this.number(field, start + field.at).value)));
  }
}

/** A cell from its raw value, or from its text if the type has one. @internal */
export function cell(name: string, kind: CellKind, raw: bigint, text: string): Cell {
  switch (kind) {
    case "bool":
      return { name, kind, raw, value: raw !== 0n };
    case "decimal":
      return { name, kind, raw, value: Number(raw) / 1e6 };
    case "enum":
    case "symbol":
    case "text":
      return { name, kind, raw, value: text };
    default:
      return { name, kind, raw, value: Number(raw) };
  }
}
