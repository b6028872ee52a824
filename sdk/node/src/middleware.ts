// The request scope for Express, which is derived from Node's own request and response.
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Socket } from "node:net";

import type { Requests, RequestScope } from "./requests.js";

/** Configures `Rules.middleware`. */
export interface MiddlewareOptions {
  /** The paths that are not counted, such as health checks. Each must equal the whole path, without the query. */
  readonly exclude?: readonly string[] | undefined;
}

/** A middleware for Express. It takes the request and the response of `node:http`, or subclasses of them. */
export type Middleware = (request: object, response: object, next: () => void) => void;

/** Express shortens `url` below a mount point. */
type Incoming = IncomingMessage & { readonly originalUrl?: string };
/** `getHeader` may miss the headers that were passed to `writeHead`, and only `_header` has them then. */
type Outgoing = ServerResponse & { readonly _header?: string | null };

/** The HTTP requests of one `Rules`. @internal */
export class HttpRequests {
  readonly #scopes = new WeakMap<object, RequestScope>();
  /** The callbacks that end a connection's open requests. They share one listener, because Node warns of more than ten. */
  readonly #endings = new WeakMap<Socket, Set<() => void>>();

  constructor(readonly requests: Requests) {}

  scopeOf(request: object): RequestScope {
    return this.#scopes.get(request) ?? {};
  }

  middleware(options: MiddlewareOptions): Middleware {
    this.requests.options ??= {};
    const excluded = new Set(options.exclude);
    return (request, response, next) => {
      const { originalUrl, url = "" } = request as Incoming;
      const [path = ""] = (originalUrl ?? url).split("?", 1);
      if (!excluded.has(path) && !this.#scopes.has(request)) {
        this.#watch(request as Incoming, response as Outgoing);
      }
      next();
    };
  }

  /** Express does not say when a handler returns, so a request lasts until its response or its connection ends. */
  #watch(request: Incoming, response: Outgoing): void {
    const { socket } = request;
    const isWebsocket = request.headers.upgrade?.toLowerCase() === "websocket";
    const scope = this.requests.begin(() => isWebsocket || isEventStream(response));
    this.#scopes.set(request, scope);
    const endings = this.#endingsOf(socket);
    const end = (): void => {
      endings.delete(end);
      // A proxy ends the response that it has destroyed. A websocket has no response to complete.
      const isDestroyed = isDestroyedByHandler(socket, response);
      const isCutShort = (isDestroyed || !response.writableEnded) && !isWebsocket;
      const hasClientLeft = isCutShort && !isDestroyed && isClosedByClient(socket);
      scope.status ??= response.statusCode;
      scope.clientLeft ??= hasClientLeft && !response.headersSent;
      this.requests.end(scope, isCutShort && !hasClientLeft);
    };
    // An earlier middleware may have outlasted the connection or the response.
    if (socket.destroyed || response.writableEnded) {
      end();
    } else {
      endings.add(end);
      response.once("finish", end);
    }
  }

  #endingsOf(socket: Socket): Set<() => void> {
    const known = this.#endings.get(socket);
    if (known !== undefined) {
      return known;
    }
    const endings = new Set<() => void>();
    this.#endings.set(socket, endings);
    // This precedes Node's listener, which aborts an upload. An error handler may answer that with 500, to nobody.
    socket.prependOnceListener("close", () => {
      endings.forEach((end) => {
        end();
      });
    });
    return endings;
  }
}

/** Tells whether the handler has destroyed the response with an error, as `pipeline` does when its source fails. */
function isDestroyedByHandler(socket: Socket, response: Outgoing): boolean {
  // That error closes the connection, unlike the one that Node gives to queued responses afterwards.
  return Boolean(response.errored) && response.errored === socket.errored;
}

/** Tells who closed a connection before the end of its response. */
function isClosedByClient(socket: Socket): boolean {
  // A client closes or resets its connection. After an error in a handler, Express destroys it without either.
  return socket.readableEnded || Boolean(socket.errored);
}

function isEventStream(response: Outgoing): boolean {
  if (response.headersSent) {
    return /^content-type: *text\/event-stream/im.test(response._header ?? "");
  }
  // A quiet stream may send its headers with its first event.
  return /^text\/event-stream *(;|$)/i.test(String(response.getHeader("content-type")));
}
