import { randomBytes } from "node:crypto";
import * as http from "node:http";
import * as https from "node:https";
import { basename } from "node:path";
import type { Socket } from "node:net";

import { Parts } from "./content.js";
import { named } from "./question.js";
import type { Options } from "./rules.js";
import { type About, Version } from "./version.js";

const PROTOCOL = "cairn/1";
/** This package's name in `cairn status`. */
const SDK = "node 0.12.0";
/** Groups the connections of this process. */
const PROCESS = randomBytes(8).toString("hex");
/** As a zone or shard, stands for the agent's. */
const HOST = "@host";
/** The least time for which the agent may be silent before the first version. */
const SILENCE_MS_MIN = 10_000;
const FAILED = 3;
const VERSION = 16;
const REFUSED = 19;
const PIECE = 20;
const HEAD_BYTES = 8;

/** An error returned by the agent. */
export class Problem extends Error {
  /** The machine-readable error code. */
  readonly code: string;
  /** A suggested fix. */
  readonly hint: string | undefined;
  /** The request field that caused the error. */
  readonly field: string | undefined;

  /** @internal */
  constructor(from: { code?: string; detail?: string; hint?: string; field?: string }) {
    super([from.detail, from.hint].filter((text) => text).join("; "));
    this.name = "Problem";
    this.code = from.code ?? "unknown";
    this.hint = from.hint;
    this.field = from.field;
  }
}

/** The connection closed or timed out before a response arrived. */
export class Broken extends Error {}

/** A refusal that a later attempt may not get. */
class Unavailable extends Problem {}

/** Whether the agent would refuse a retry too. @internal */
export function isFinalStatus(status: number): boolean {
  return status < 500 && status !== 408 && status !== 429;
}

/** The system errors of an agent that is not listening yet, and of a host that is short of resources. */
const TRANSIENT_CODE =
  /^E(NOENT|CONN.*|PIPE|TIMEDOUT|(HOST|NET)(UNREACH|DOWN)|ADDRNOTAVAIL|NOTFOUND|(AI_)?AGAIN|[MN]FILE|NOMEM|NOBUFS)$/;

/** Whether waiting may cure an error of `Link.open`. @internal */
export function isTransient(error: unknown): boolean {
  const { code = "" } = error as NodeJS.ErrnoException;
  return error instanceof Broken || error instanceof Unavailable || TRANSIENT_CODE.test(code);
}

/** A response, and the version that produced it. */
export interface Reply {
  readonly body: Uint8Array;
  readonly version: Version;
}

interface Waiting {
  resolve(reply: Reply): void;
  reject(error: Error): void;
}

/** One connection. Responses arrive in request order. */
export class Link {
  #inbox: Buffer = Buffer.alloc(0);
  #version: Version | undefined;
  readonly #waiting: Waiting[] = [];
  readonly #parts = new Parts();
  #ended = false;
  /** Why a frame could not be read. */
  #fault: Error | undefined;
  #told = (): void => undefined;
  #lost: (error: Error) => void = () => undefined;
  readonly #first = new Promise<void>((told, lost) => {
    this.#told = told;
    this.#lost = lost;
  });

  private constructor(
    readonly socket: Socket,
    readonly tell: (version: Version) => void,
    readonly gone: () => void,
  ) {
    socket.on("data", (data: Buffer) => {
      this.#read(data);
    });
    socket.on("error", () => socket.destroy());
    socket.on("close", () => {
      this.#end();
    });
  }

  /** Connects and waits for the first version. `tell` receives every version; `gone` is called on
   * disconnect. `signal` only ends the attempt. */
  static async open(
    options: Options,
    tell: (version: Version) => void,
    gone: () => void,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<Link> {
    const { socket, head } = await upgrade(options, timeoutMs, signal);
    const link = new Link(socket, tell, gone);
    const abandon = (): void => void socket.destroy();
    signal.addEventListener("abort", abandon);
    socket.setTimeout(Math.max(SILENCE_MS_MIN, timeoutMs), abandon);
    try {
      link.#read(head);
      await link.#first;
      return link;
    } finally {
      socket.setTimeout(0);
      signal.removeEventListener("abort", abandon);
    }
  }

  get ended(): boolean {
    return this.#ended;
  }

  ask(kind: number, parts: readonly Uint8Array[]): Promise<Reply> {
    return new Promise((resolve, reject) => {
      if (this.#ended) {
        reject(new Broken("the connection to the agent ended"));
        return;
      }
      this.#waiting.push({ resolve, reject });
      this.send(kind, parts);
    });
  }

  /** Fails the requests in flight and lets the process exit. The connection stays open for a last report. */
  release(): void {
    this.socket.unref();
    // They stay queued, because an unexpected response ends the connection.
    this.#waiting.forEach((waiting) => {
      waiting.reject(new Broken("the connection to the agent was released"));
    });
  }

  /** Sends a frame without waiting for a response. */
  send(kind: number, parts: readonly Uint8Array[]): void {
    const head = Buffer.alloc(HEAD_BYTES);
    head.writeUInt32LE(
      parts.reduce((sum, part) => sum + part.length, 0),
      0,
    );
    head.writeUInt32LE(kind, 4);
    this.socket.write(Buffer.concat([head, ...parts]));
  }

  /** Reports one error on the last version that was announced, so that the agent's gates count it. */
  reportError(trigger: string, message: string): void {
    this.send(FAILED, [Uint8Array.of(1, 0, 0, 0), ...named(trigger), ...named(message)]);
  }

  /** An exception would end the process here, so it ends the connection instead. */
  #read(data: Buffer): void {
    try {
      this.#split(data);
    } catch (cause) {
      this.#fault = new Error(`cannot read the agent's data: ${String(cause)}`, { cause });
      this.socket.destroy();
    }
  }

  #load(body: Buffer): Version {
    try {
      const about = JSON.parse(body.toString()) as About;
      return new Version(about, this.#parts.open(about.content));
    } catch (error) {
      this.reportError("", `cannot load this version: ${String(error)}`);
      throw error;
    }
  }

  #split(data: Buffer): void {
    this.#inbox = this.#inbox.length === 0 ? data : Buffer.concat([this.#inbox, data]);
    while (this.#inbox.length >= HEAD_BYTES) {
      const end = HEAD_BYTES + this.#inbox.readUInt32LE(0);
      if (this.#inbox.length < end) {
        return;
      }
      const [kind, body] = [this.#inbox.readUInt32LE(4), this.#inbox.subarray(HEAD_BYTES, end)];
      this.#inbox = this.#inbox.subarray(end);
      this.#take(kind, body);
    }
  }

  #take(kind: number, body: Buffer): void {
    if (kind === PIECE) {
      this.#parts.add(body);
      return;
    }
    if (kind === VERSION) {
      this.#version = this.#load(body);
      this.tell(this.#version);
      this.#told();
      return;
    }
    const waiting = this.#waiting.shift();
    if (waiting === undefined || this.#version === undefined) {
      this.socket.destroy();
    } else if (kind === REFUSED) {
      waiting.reject(new Problem(parseProblem(body.toString())));
    } else {
      waiting.resolve({ body, version: this.#version });
    }
  }

  #end(): void {
    this.#ended = true;
    this.gone();
    const broken = new Broken("the connection to the agent ended");
    this.#lost(this.#fault ?? broken);
    this.#waiting.splice(0).forEach((waiting) => {
      waiting.reject(broken);
    });
  }
}

/** Turns a request into a connection for frames. */
function upgrade(
  options: Options,
  timeoutMs: number,
  signal: AbortSignal,
): Promise<{ socket: Socket; head: Buffer }> {
  const query = new URLSearchParams();
  for (const name of ["channel", "zone", "shard"] as const) {
    const value = options[name];
    if (value !== undefined && (name === "channel" || value !== HOST)) {
      query.set(name, value);
    }
  }
  const headers = {
    connection: "Upgrade",
    upgrade: PROTOCOL,
    "cairn-content": options.content?.join(",") ?? "*",
    "cairn-schedules": "1",
    "cairn-sdk": SDK,
    "cairn-process": PROCESS,
    "cairn-program": encodeURIComponent(program()),
  };
  return new Promise((resolve, reject) => {
    const request = begin(options, "GET", `/v1/socket?${query.toString()}`, headers, timeoutMs);
    request.on("error", reject);
    const abandon = (): void => void request.destroy();
    signal.addEventListener("abort", abandon);
    request.on("close", () => {
      signal.removeEventListener("abort", abandon);
    });
    request.on("upgrade", (_, socket, head) => {
      resolve({ socket, head });
    });
    request.on("response", (response) => {
      refuse(response, reject);
    });
    request.end();
  });
}

/** Sends a JSON body, and waits for success. */
export function post(options: Options, path: string, body: object, timeoutMs: number): Promise<void> {
  return new Promise((resolve, reject) => {
    const request = begin(options, "POST", path, { connection: "close" }, timeoutMs);
    request.on("error", reject);
    request.on("response", (response) => {
      if (response.statusCode === 200) {
        response.resume();
        resolve();
      } else {
        refuse(response, reject);
      }
    });
    request.end(JSON.stringify(body));
  });
}

/** Begins a request to the agent, which fails unless it ends or is upgraded in time. */
function begin(
  options: Options,
  method: string,
  path: string,
  headers: Record<string, string>,
  timeoutMs: number,
): http.ClientRequest {
  const address = options.address ?? process.env["CAIRN_ADDR"] ?? "http://127.0.0.1:7600";
  if (options.token !== undefined) {
    headers["authorization"] = `Bearer ${options.token}`;
  }
  const request = address.startsWith("unix:")
    ? http.request({ socketPath: address.slice("unix:".length), method, path, headers })
    : address.startsWith("https:")
      ? https.request(new URL(path, address), { method, headers, ...(options.ca && { ca: options.ca }) })
      : http.request(new URL(path, address), { method, headers });
  const late = setTimeout(() => {
    request.destroy(new Broken(`no answer from ${address} within ${String(timeoutMs)} ms`));
  }, timeoutMs);
  for (const event of ["close", "upgrade"]) {
    request.on(event, () => {
      clearTimeout(late);
    });
  }
  return request;
}

/** Rejects with the problem that an error response describes. */
function refuse(response: http.IncomingMessage, reject: (error: Error) => void): void {
  const parts: Buffer[] = [];
  response.on("data", (part: Buffer) => parts.push(part));
  response.on("error", reject);
  response.on("end", () => {
    const text = Buffer.concat(parts).toString();
    const detail = `the agent responded with ${String(response.statusCode)}: ${text}`;
    // An answer of something else than an agent has no more to say.
    const isProblem = response.headers["content-type"] === "application/problem+json";
    const from = isProblem ? parseProblem(text) : { detail };
    reject(isFinalStatus(response.statusCode ?? 0) ? new Problem(from) : new Unavailable(from));
  });
}

function parseProblem(text: string): object {
  try {
    return { ...(JSON.parse(text) as object) };
  } catch {
    return { detail: text };
  }
}

/** The name by which the agent tells this program from others. The agent keeps its first 64 characters. */
function program(): string {
  const name = Array.from(process.env["CAIRN_PROGRAM"] ?? "").slice(0, 64);
  return name.length > 0 ? name.join("") : basename(process.argv[1] ?? "node");
}
