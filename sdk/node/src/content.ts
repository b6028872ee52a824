import { Reads } from "./progress.js";
import { type Cell, cell, type CellKind, Table, type TableEntry } from "./table.js";

/** A piece starts with its part's digest, the part's length and the piece's offset. */
const DIGEST_BYTES = 32;
const PIECE_HEAD_BYTES = DIGEST_BYTES + 8;

/** The agent's description of a version's content; see docs/socket.md. @internal */
export interface Catalog {
  readonly params: readonly {
    readonly name: string;
    readonly type: CellKind;
    readonly list: boolean;
    readonly items: readonly { readonly raw: string; readonly text: string }[];
  }[];
  readonly tables: readonly TableEntry[];
  readonly files: readonly { readonly path: string; readonly part: string }[];
}

/** A version's text and list parameters, data tables and files. @internal */
export interface Content {
  readonly reads: Reads;
  readonly texts: Map<string, string>;
  readonly lists: Map<string, readonly Cell[]>;
  readonly tables: Map<string, Table>;
  readonly files: Map<string, Uint8Array>;
}

/** The files and encoded tables that one connection has received, by digest. @internal */
export class Parts {
  #parts = new Map<string, Buffer>();
  /** The last version's tables by their description, so that an unchanged table is not indexed again. */
  #tables = new Map<string, Table>();

  /** Stores the body of a piece frame. */
  add(piece: Buffer): void {
    const digest = piece.toString("hex", 0, DIGEST_BYTES);
    const offset = piece.readUInt32LE(DIGEST_BYTES + 4);
    if (offset === 0) {
      this.#parts.set(digest, Buffer.alloc(piece.readUInt32LE(DIGEST_BYTES)));
    }
    piece.copy(this.#part(digest), offset, PIECE_HEAD_BYTES);
  }

  /** Builds a version's content, and drops the parts that it does not use. */
  open(catalog: Catalog = { params: [], tables: [], files: [] }): Content {
    const reads = new Reads();
    const content: Content = { reads, texts: new Map(), lists: new Map(), tables: new Map(), files: new Map() };
    for (const { name, type, list, items } of catalog.params) {
      if (list) {
        const cells = items.map(({ raw, text }) => cell(name, type, BigInt(raw), text));
        content.lists.set(name, Object.freeze(cells));
      } else {
        content.texts.set(name, items[0]?.text ?? "");
      }
    }
    const tables = new Map<string, Table>();
    for (const entry of catalog.tables) {
      const description = JSON.stringify(entry);
      const table = this.#tables.get(description) ?? new Table(entry, this.#part(entry.part));
      table.countIn(reads);
      tables.set(description, table);
      content.tables.set(entry.name, table);
    }
    for (const { path, part } of catalog.files) {
      content.files.set(path, this.#part(part));
    }
    this.#tables = tables;
    this.#parts = new Map([...catalog.tables, ...catalog.files].map(({ part }) => [part, this.#part(part)]));
    return content;
  }

  #part(digest: string): Buffer {
    const part = this.#parts.get(digest);
    if (part === undefined) {
      throw new Error("the agent sent incomplete content");
    }
    return part;
  }
}
