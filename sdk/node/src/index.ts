/**
 * Game rules from the Cairn agent on the same machine, without native code.
 *
 * One connection carries binary batches of evaluations; parameters, data tables and files are cached in this
 * process. The client follows new versions and reconnects after an agent restart automatically. See
 * docs/games.md.
 */
export { type Answer, type Drop, type Outcome, type Rolled } from "./answer.js";
export { type AgentOptions, type EventKey, type Health } from "./client.js";
export { Consumer, type ConsumerOptions } from "./consumer.js";
export { Problem } from "./link.js";
export type { Middleware, MiddlewareOptions } from "./middleware.js";
export { type Event, Publisher, PublishError, type PublisherOptions } from "./publisher.js";
export { playerId } from "./player.js";
export type { Asked, Context, Misses, Plain, Question, Roll } from "./question.js";
export type { RequestScope, ServiceOptions } from "./requests.js";
export { type Flag, open, type Options, Rules } from "./rules.js";
export { type Delivery, type Gap, type Message, type Subscribed } from "./stream.js";
export { type Cell, type CellKind, type Column, Row, Table } from "./table.js";
export { type Kind, type Value, Version } from "./version.js";
