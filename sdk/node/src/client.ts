import { readFileSync, statSync } from "node:fs";
import { open } from "node:fs/promises";
import * as http from "node:http";
import * as https from "node:https";
import { resolve as resolvePath } from "node:path";
import { urlToHttpOptions } from "node:url";

import { isFinalStatus, Problem } from "./link.js";

/** Longer than the 10 s for which the agent waits for replicas. */
export const REQUEST_TIMEOUT_MS = 15_000;
export const CLOSE_TIMEOUT_MS = 5_000;
/** Bounds a response, and one message of a stream. A longer one fails the attempt. */
export const RESPONSE_LENGTH_MAX = 1 << 20;
/** How much of a directory's `live/api` is read. */
const ADDRESSES_BYTES_MAX = 16 << 10;
const NAME_BYTES_MAX = 128;

/** Selects the agent of a publisher or consumer. */
export interface AgentOptions {
  /**
   * `http://HOST:PORT`, `https://HOST:PORT`, `unix:PATH` or the agent's games directory. Defaults to
   * `CAIRN_ADDR`, then to `CAIRN_GAMES`, then to `http://127.0.0.1:7600`.
   */
  readonly address?: string | undefined;
  /** The bearer token for a remote agent: see `cairn token`. */
  readonly token?: string | undefined;
  /** The CA certificates to trust for https, as PEM. */
  readonly ca?: string | undefined;
}

/** The state of a publisher or consumer. */
export interface Health {
  /** A publisher's events without a result, or the events that a consumer returned and are unacknowledged. */
  readonly pending: number;
  /** Why the last attempt failed; undefined while all is well. */
  readonly problem: Problem | undefined;
}

/** Identifies something that must happen once in the fleet. `n` is an unsigned 64-bit integer. */
export interface EventKey<N = bigint | number> {
  readonly scope: string;
  readonly n: N;
}

/**
 * A failed attempt. Its outcome is the HTTP status if there was a response.
 * @internal
 */
export class Failure extends Problem {
  /** Whether the agent would refuse a retry too. */
  readonly isFinal: boolean;
  /** Whether the request may have had its effect. */
  readonly isAmbiguous: boolean;

  constructor(from: ConstructorParameters<typeof Problem>[0], outcome: number | "unsent" | "unanswered") {
    super(from);
    this.message = `${this.code}: ${this.message}`;
    const isRefusal = typeof outcome === "number" && outcome < 500;
    this.isFinal = isRefusal && isFinalStatus(outcome);
    this.isAmbiguous =
      !isRefusal && outcome !== "unsent" && !["unavailable", "disk-full"].includes(this.code);
  }

  static of(error: unknown, outcome: "unsent" | "unanswered" = "unanswered"): Failure {
    const detail = (error instanceof Error && error.message) || String(error);
    return error instanceof Failure ? error : new Failure({ code: "unreachable", detail }, outcome);
  }
}

/** The text of a response. */
export interface Body extends AsyncIterable<string> {
  destroy(reason: Error): void;
}

/** @internal */
export interface Call {
  readonly path: string;
  readonly headers?: Record<string, string>;
  /** JSON to post. Without it the method is GET. */
  readonly body?: string;
  /** The longest silence, before or within the response. */
  readonly timeoutMs: number;
}

/**
 * Sends HTTP requests to one agent, over connections that it keeps open.
 * @internal
 */
export class Client {
  readonly #address: string;
  readonly #isDirectory: boolean;
  readonly #ca: string | undefined;
  readonly #pool: http.Agent;
  readonly #headers: Record<string, string> = {};
  #closed = false;

  constructor({ address, token, ca }: AgentOptions) {
    address ||= process.env["CAIRN_ADDR"] || process.env["CAIRN_GAMES"] || "http://127.0.0.1:7600";
    this.#isDirectory = !/^(unix:|https?:\/\/)/.test(address);
    if (this.#isDirectory && /:\/\/|^[^/]*:\d+$/.test(address)) {
      throw new TypeError(
        `"${address}" is not an address: write http://HOST:PORT, https://HOST:PORT, unix:PATH or a directory`,
      );
    }
    this.#address = this.#isDirectory || address.startsWith("unix:") ? address : new URL(address).origin;
    this.#ca = ca;
    this.#pool = address.startsWith("https:")
      ? new https.Agent({ keepAlive: true, ca })
      : new http.Agent({ keepAlive: true });
    if (token !== undefined) {
      http.validateHeaderValue("authorization", token);
      this.#headers["authorization"] = `Bearer ${token}`;
    }
  }

  /** Returns the body of a successful response. Leaving the iteration closes its connection. */
  async send(call: Call): Promise<Body> {
    let failure = Failure.of(`${this.#address} lists no address; set CAIRN_ADDR`, "unsent");
    for (const address of await this.#addresses()) {
      const response = await this.#request(address, call);
      if (response instanceof Failure) {
        failure = response;
        continue;
      }
      const status = response.statusCode ?? 0;
      if (status < 300) {
        return response;
      }
      const text = await collect(response);
      const isProblem = response.headers["content-type"] === "application/problem+json";
      const detail = `the agent responded with ${String(status)}`;
      throw new Failure(isProblem ? (JSON.parse(text) as object) : { detail }, status);
    }
    throw failure;
  }

  async json(call: Call): Promise<unknown> {
    return JSON.parse(await collect(await this.send(call))) as unknown;
  }

  /** Returns the options of a request for each of the agent's addresses, as plain data. It reads files synchronously. */
  routes(call: Call): https.RequestOptions[] {
    const addresses = this.#isDirectory ? addressesInSync(this.#address) : [this.#address];
    return addresses.map((address) => ({ ...this.#options(address, call), ca: this.#ca }));
  }

  /** Fails the requests in flight and all later ones. */
  close(): void {
    this.#closed = true;
    this.#pool.destroy();
  }

  /** A directory is read each time, because a restarted agent may have another port. */
  async #addresses(): Promise<string[]> {
    try {
      return this.#isDirectory ? await addressesIn(this.#address) : [this.#address];
    } catch (error) {
      throw Failure.of(error, "unsent");
    }
  }

  #options(address: string, call: Call): http.RequestOptions {
    const isSocket = address.startsWith("unix:");
    return {
      ...(isSocket ? { socketPath: address.slice("unix:".length) } : urlToHttpOptions(new URL(address))),
      method: call.body === undefined ? "GET" : "POST",
      path: call.path,
      headers: { ...this.#headers, ...call.headers },
    };
  }

  /** Resolves to a failure if it could not connect, so that another address may be tried. */
  #request(address: string, call: Call): Promise<http.IncomingMessage | Failure> {
    return new Promise((resolve, reject) => {
      if (this.#closed) {
        throw Failure.of("the client is closed", "unsent");
      }
      const options = { ...this.#options(address, call), agent: this.#pool, timeout: call.timeoutMs };
      const isSecure = address.startsWith("https:");
      const request = (isSecure ? https : http).request(options);
      let connected = false;
      request.on("socket", (socket) => {
        connected = request.reusedSocket || !socket.pending;
        if (!connected) {
          socket.once(isSecure ? "secureConnect" : "connect", () => (connected = true));
        }
      });
      request.on("timeout", () =>
        request.destroy(new Error(`${address} was silent for ${String(call.timeoutMs)} ms`)),
      );
      request.on("error", (error) => {
        if (connected) {
          reject(error);
        } else {
          resolve(Failure.of(error, "unsent"));
        }
      });
      request.on("response", (response) => {
        resolve(response.setEncoding("utf8"));
      });
      request.end(call.body);
    });
  }
}

/** Throws unless the agent accepts the text as a topic, key scope or consumer name. */
export function checkName(what: string, name: unknown): void {
  if (typeof name !== "string" || /\p{Surrogate}/u.test(name)) {
    throw new TypeError(`the ${what} must be a well-formed string`);
  }
  const bytes = Buffer.byteLength(name);
  if (bytes === 0 || bytes > NAME_BYTES_MAX) {
    throw new RangeError(`the ${what} is ${String(bytes)} bytes; use 1 to ${String(NAME_BYTES_MAX)}`);
  }
}

async function collect(body: AsyncIterable<string>): Promise<string> {
  let text = "";
  for await (const chunk of body) {
    text += chunk;
    if (text.length > RESPONSE_LENGTH_MAX) {
      throw new Error(`the response has more than ${String(RESPONSE_LENGTH_MAX)} characters`);
    }
  }
  return text;
}

/** The addresses that an agent lists in its games directory. */
async function addressesIn(directory: string): Promise<string[]> {
  const file = await open(addressFile(directory));
  try {
    checkMode(directory, (await file.stat()).mode);
    const { buffer, bytesRead } = await file.read({ buffer: Buffer.alloc(ADDRESSES_BYTES_MAX) });
    return parseAddresses(directory, buffer.toString("utf8", 0, bytesRead));
  } finally {
    await file.close();
  }
}

/** Like `addressesIn`, but returns none after an error. */
function addressesInSync(directory: string): string[] {
  try {
    checkMode(directory, statSync(addressFile(directory)).mode);
    const text = readFileSync(addressFile(directory)).toString("utf8", 0, ADDRESSES_BYTES_MAX);
    return parseAddresses(directory, text).filter((address) => URL.canParse(address));
  } catch {
    return [];
  }
}

function addressFile(directory: string): string {
  return resolvePath(directory, "live", "api");
}

function checkMode(directory: string, mode: number): void {
  if ((mode & 0o022) !== 0) {
    throw new Error(
      `${addressFile(directory)} is writable by other users; restart the agent or set CAIRN_ADDR`,
    );
  }
}

function parseAddresses(directory: string, text: string): string[] {
  return text
    .split("\n")
    .filter((line) => /^(unix:|http:\/\/)/.test(line))
    .map((line) =>
      line.startsWith("unix:") ? `unix:${resolvePath(directory, line.slice("unix:".length))}` : line,
    );
}
