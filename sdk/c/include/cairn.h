/*
 * Cairn: game rules from local memory. Linux (glibc 2.28 or later), macOS and Windows.
 * Generated from the library's source; do not edit. See docs/games.md.
 *
 * - A handle serves one thread at a time; concurrent calls are rejected. Open one per evaluating thread.
 *   After a fork, inherited rules follow the agent; inherited publishers and consumers fail.
 * - Input strings are NUL-terminated UTF-8. The library copies those that it needs later.
 * - The handle owns the memory that a result points to, until the same thread's next call on it, or
 *   until the handle is closed. Copy what you keep.
 *   A `cairn_evaluation` owns its results, and those of pinned content stay valid until `cairn_unpin`.
 * - Publishers and consumers of events document their own rules for threads and results.
 * - An output pointer may be null if the result is not needed.
 * - Once warm, an evaluation allocates nothing and makes no system call.
 * - Nothing calls back into the game, and no exception or signal leaves the library. Its threads take
 *   no signals. Every function may be called from an exit handler, and none from a signal handler.
 */

#ifndef CAIRN_H
#define CAIRN_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/** In place of a zone or shard, selects the agent's own, as null does. */
#define CAIRN_HOST "@host"

/** As `misses_count`, omits the player's pity: the call fails if a rule or table needs it. */
#define CAIRN_NO_MISSES SIZE_MAX

/**
 * The status of a call.
 */
typedef enum cairn_status {
    /**
     * The call succeeded.
     */
    CAIRN_OK = 0,
    /**
     * The channel has no live version: the agent has not activated one yet, or uses a different state
     * directory. The call can be retried.
     */
    CAIRN_NOT_LIVE = 1,
    /**
     * The input is invalid for these rules: an unknown name, an out-of-range value or a missing field.
     */
    CAIRN_REFUSED = 2,
    /**
     * The agent's files are unreadable, or writable by other users.
     */
    CAIRN_FILES = 3,
    /**
     * A rule failed, or the library had an internal error.
     */
    CAIRN_FAULT = 4,
    /**
     * The publisher's queue is full, and the event was not queued. The call can be retried.
     */
    CAIRN_FULL = 5,
    /**
     * A flush ran out of time.
     */
    CAIRN_TIMEOUT = 6,
    /**
     * The subscription has ended permanently. The message begins with the problem code.
     */
    CAIRN_ENDED = 7,
} cairn_status;

/**
 * Liveness of the local agent.
 */
typedef enum cairn_agent {
    /**
     * No agent has run yet.
     */
    CAIRN_AGENT_UNKNOWN = 0,
    /**
     * The agent is running.
     */
    CAIRN_AGENT_RUNNING = 1,
    /**
     * No heartbeat for 15 seconds. The last activated version stays live.
     */
    CAIRN_AGENT_GONE = 2,
} cairn_agent;

/**
 * The type of a raw value.
 */
typedef enum cairn_type {
    /**
     * 0 or 1.
     */
    CAIRN_BOOL = 0,
    /**
     * An integer.
     */
    CAIRN_INT = 1,
    /**
     * A decimal, times 1,000,000.
     */
    CAIRN_DECIMAL = 2,
    /**
     * Milliseconds.
     */
    CAIRN_DURATION = 3,
    /**
     * Milliseconds since 1970.
     */
    CAIRN_INSTANT = 4,
    /**
     * The index of an enum value; `text` holds its name.
     */
    CAIRN_ENUM = 5,
    /**
     * The index of a string in this version; `text` holds the string.
     */
    CAIRN_SYMBOL = 6,
} cairn_type;

/**
 * The type of a cell.
 */
typedef enum cairn_cell_type {
    /**
     * An optional cell without a value.
     */
    CAIRN_CELL_EMPTY = 0,
    /**
     * `raw` is 0 or 1.
     */
    CAIRN_CELL_BOOL = 1,
    /**
     * `raw` is an integer.
     */
    CAIRN_CELL_INT = 2,
    /**
     * `raw` is a decimal, times 1,000,000.
     */
    CAIRN_CELL_DECIMAL = 3,
    /**
     * `raw` is milliseconds.
     */
    CAIRN_CELL_DURATION = 4,
    /**
     * `raw` is milliseconds since 1970.
     */
    CAIRN_CELL_INSTANT = 5,
    /**
     * `raw` is the index of an enum value in this version, and `text` is its name.
     */
    CAIRN_CELL_ENUM = 6,
    /**
     * `text` is the text or the symbol.
     */
    CAIRN_CELL_TEXT = 7,
    /**
     * `raw` is the number of items that `cairn_list_next` has yet to return.
     */
    CAIRN_CELL_LIST = 8,
} cairn_cell_type;

/**
 * Whether an event was stored.
 */
typedef enum cairn_receipt_kind {
    /**
     * No receipt is waiting.
     */
    CAIRN_RECEIPT_NONE = 0,
    /**
     * The event is durable.
     */
    CAIRN_RECEIPT_STORED = 1,
    /**
     * The event was not stored. Publishing it again is safe.
     */
    CAIRN_RECEIPT_FAILED = 2,
    /**
     * The event may have been stored. Publishing it again is safe only if it has a key.
     */
    CAIRN_RECEIPT_UNKNOWN = 3,
} cairn_receipt_kind;

/**
 * The content of a message.
 */
typedef enum cairn_message_kind {
    /**
     * No message is waiting.
     */
    CAIRN_MESSAGE_NONE = 0,
    /**
     * An event.
     */
    CAIRN_MESSAGE_EVENT = 1,
    /**
     * Events were skipped: they expired, exceeded the maximum age, or might be repeats.
     */
    CAIRN_MESSAGE_GAP = 2,
    /**
     * The consumer has connected or reconnected.
     */
    CAIRN_MESSAGE_SUBSCRIBED = 3,
} cairn_message_kind;

/**
 * Receives each event once and in order, across lost connections and agent restarts. Threads may
 * share it, but only one at a time may take messages, and closing must not overlap another call.
 */
typedef struct cairn_consumer cairn_consumer;

/**
 * The data tables, plain files, and text and list parameters of one version. Obtained from
 * `cairn_pin`, released by `cairn_unpin`. It is immutable, so any number of threads may read it.
 */
typedef struct cairn_content cairn_content;

/**
 * An evaluation by name, which owns its inputs and its result. It stays on the version on which it began,
 * and obeys kill switches. Any thread may use it, but only one at a time, which is not checked. It may
 * outlive its handle.
 */
typedef struct cairn_evaluation cairn_evaluation;

/**
 * Publishes events in order, with batching, idempotency keys and retries. Threads may share it, but
 * only one at a time may take receipts, and closing must not overlap another call.
 */
typedef struct cairn_publisher cairn_publisher;

/**
 * One request of a web service. Any thread may use it, one at a time, and it may outlive its handle.
 */
typedef struct cairn_request cairn_request;

/**
 * The rules of one channel, for one thread of a game. Opened by `cairn_open`, closed by `cairn_close`.
 */
typedef struct cairn_rules cairn_rules;

/**
 * Answers the frames of docs/socket.md on one version, for the Go package. Any thread may use it, but
 * only one at a time, which is not checked. It may outlive its handle.
 */
typedef struct cairn_session cairn_session;

/**
 * A UTF-8 string that is not NUL-terminated: print it with `%.*s`.
 */
typedef struct cairn_text {
    /**
     * Pointer to the first byte.
     */
    const char *data;
    /**
     * Length in bytes.
     */
    size_t length;
} cairn_text;

/**
 * The version that a handle reads, and how stale it may be.
 */
typedef struct cairn_version {
    /**
     * Increases with every activation, including rollbacks. 0 for a bundle shipped with the game.
     */
    uint64_t generation;
    /**
     * The rule set.
     */
    struct cairn_text ruleset;
    /**
     * The semantic version.
     */
    struct cairn_text version;
    /**
     * The bundle's digest.
     */
    struct cairn_text digest;
    /**
     * The hash of all names, types and ranges. Equals the constant in code generated for this schema.
     */
    struct cairn_text schema;
    /**
     * Whether the agent is running.
     */
    enum cairn_agent agent;
    /**
     * Changes each time the agent starts; 0 if unknown.
     */
    uint64_t agent_run;
    /**
     * Milliseconds since the coordinator or a peer last confirmed the desired state to the agent; 0 if
     * unknown.
     */
    uint64_t stale_ms;
} cairn_version;

/**
 * The back end that executes a handle's rules. Results are identical on all; speed differs.
 */
typedef struct cairn_backend {
    /**
     * `machine-code`, `interpreter` or `mixed`.
     */
    struct cairn_text name;
    /**
     * The reason for a fallback to the interpreter; empty if every fragment runs at full speed.
     */
    struct cairn_text reason;
} cairn_backend;

/**
 * A player's pity counter: the number of times a loot table entry did not drop.
 */
typedef struct cairn_misses {
    /**
     * The loot table.
     */
    struct cairn_text table;
    /**
     * The entry.
     */
    struct cairn_text entry;
    /**
     * The number of misses.
     */
    uint32_t misses;
} cairn_misses;

/**
 * A parameter, or a value of an outcome.
 */
typedef struct cairn_value {
    /**
     * The name in the rules.
     */
    struct cairn_text name;
    /**
     * The type of `raw`.
     */
    enum cairn_type type;
    /**
     * The raw value.
     */
    int64_t raw;
    /**
     * The name of an enum value or the text of a symbol; otherwise empty.
     */
    struct cairn_text text;
} cairn_value;

/**
 * An item dropped by a loot table.
 */
typedef struct cairn_drop {
    /**
     * The game's id for the item.
     */
    struct cairn_text item;
    /**
     * The quantity.
     */
    uint32_t count;
} cairn_drop;

/**
 * An outcome emitted by a rule that fired.
 */
typedef struct cairn_outcome {
    /**
     * The rule.
     */
    struct cairn_text rule;
    /**
     * The label after `emit` or `broadcast`.
     */
    struct cairn_text label;
    /**
     * Whether the rule uses `broadcast`. This publishes nothing: to reach all servers, the game must
     * publish an event.
     */
    bool broadcast;
    /**
     * The outcome's payload values.
     */
    const struct cairn_value *values;
    /**
     * Length of `values`.
     */
    size_t value_count;
    /**
     * The outcome's drops.
     */
    const struct cairn_drop *drops;
    /**
     * Length of `drops`.
     */
    size_t drop_count;
} cairn_outcome;

/**
 * The result of an evaluation or a roll.
 */
typedef struct cairn_answer {
    /**
     * Rules that fired.
     */
    const struct cairn_text *fired;
    /**
     * Length of `fired`.
     */
    size_t fired_count;
    /**
     * Rules disabled by a kill switch.
     */
    const struct cairn_text *off;
    /**
     * Length of `off`.
     */
    size_t off_count;
    /**
     * Outcomes of the rules that fired.
     */
    const struct cairn_outcome *outcomes;
    /**
     * Length of `outcomes`.
     */
    size_t outcome_count;
    /**
     * All drops, in outcome order.
     */
    const struct cairn_drop *drops;
    /**
     * Length of `drops`.
     */
    size_t drop_count;
    /**
     * The player's updated pity counters. Store them in place of the previous ones, and pass them to the
     * next evaluation or roll.
     */
    const struct cairn_misses *misses;
    /**
     * Length of `misses`.
     */
    size_t misses_count;
} cairn_answer;

/**
 * The value of a table cell, of a text or list parameter, or of a list's item.
 */
typedef struct cairn_cell {
    /**
     * Determines which of `raw` and `text` hold the value.
     */
    enum cairn_cell_type type;
    /**
     * The raw value; otherwise 0.
     */
    int64_t raw;
    /**
     * The text, which may contain NUL; otherwise empty.
     */
    struct cairn_text text;
    /**
     * Private to the library.
     */
    const void *opaque[4];
} cairn_cell;

/**
 * A plain file.
 */
typedef struct cairn_file {
    /**
     * The name of the file's `files` block, `/`, and its path in that directory.
     */
    struct cairn_text path;
    /**
     * The file's bytes, which are read-only and not NUL-terminated.
     */
    const uint8_t *data;
    /**
     * Length of `data`.
     */
    size_t length;
} cairn_file;

/**
 * A data table. It is a view of its content, and may be copied but not modified.
 */
typedef struct cairn_table {
    /**
     * The content that owns the table.
     */
    const struct cairn_content *content;
    /**
     * The table's position in the content.
     */
    size_t index;
    /**
     * The number of rows.
     */
    size_t row_count;
    /**
     * The number of columns.
     */
    size_t column_count;
    /**
     * The index of the key column.
     */
    size_t key_column;
} cairn_table;

/**
 * The declaration of a column.
 */
typedef struct cairn_column {
    /**
     * The column name.
     */
    struct cairn_text name;
    /**
     * The cell type, or the item type if `list` is set.
     */
    enum cairn_cell_type type;
    /**
     * Whether a cell is a list.
     */
    bool list;
    /**
     * Whether a cell may be empty.
     */
    bool optional;
} cairn_column;

/**
 * The result of a row lookup. It is a view of its content, and may be copied but not modified.
 */
typedef struct cairn_row {
    /**
     * Whether the table has the row.
     */
    bool found;
    /**
     * Private to the library.
     */
    const void *opaque[6];
} cairn_row;

/**
 * An event to publish. Zero it, then set `topic` and any other fields.
 */
typedef struct cairn_event {
    /**
     * Up to 128 bytes.
     */
    const char *topic;
    /**
     * JSON text of up to 16 KiB.
     */
    const char *payload;
    /**
     * Delivers the event only to consumers of the channel `RULESET/NAME`, or to all with `*`. By
     * default it reaches those that share a channel name with the agent.
     */
    const char *channel;
    /**
     * With `key_n`, deduplicates the event across games and agents. Up to 128 bytes.
     */
    const char *key_scope;
    /**
     * The key's number.
     */
    uint64_t key_n;
    /**
     * Orders the event after all events that this cursor has seen.
     */
    const char *after;
} cairn_event;

/**
 * The final result of one publish.
 */
typedef struct cairn_receipt {
    /**
     * The result.
     */
    enum cairn_receipt_kind kind;
    /**
     * The number from `cairn_publish`.
     */
    uint64_t ticket;
    /**
     * The id of a stored event.
     */
    struct cairn_text id;
    /**
     * The problem code of an unconfirmed event, such as `unreachable`.
     */
    struct cairn_text code;
    /**
     * A description of the problem.
     */
    struct cairn_text detail;
} cairn_receipt;

/**
 * The state of a publisher or a consumer, for logs and metrics.
 */
typedef struct cairn_health {
    /**
     * Events that have no receipt yet, or that the game has taken and not acknowledged.
     */
    uint64_t pending;
    /**
     * The current error as `CODE: DETAIL`, truncated and NUL-terminated; empty while healthy.
     */
    char problem[256];
} cairn_health;

/**
 * An event, or a notice about the subscription. Fields of other kinds are zero or empty.
 */
typedef struct cairn_message {
    /**
     * The content.
     */
    enum cairn_message_kind kind;
    /**
     * For `CAIRN_MESSAGE_SUBSCRIBED`: the agent had no cursor under this name.
     */
    bool new_consumer;
    /**
     * Counts this consumer's messages from 1, for `cairn_consumer_ack`.
     */
    uint64_t sequence;
    /**
     * The position after this message, valid at any agent.
     */
    struct cairn_text cursor;
    /**
     * The event's id.
     */
    struct cairn_text id;
    /**
     * The event's topic.
     */
    struct cairn_text topic;
    /**
     * The event's channel; empty unless it was published for exactly one.
     */
    struct cairn_text channel;
    /**
     * The event's payload, as JSON text.
     */
    struct cairn_text payload;
    /**
     * The scope of the deduplication key; empty without a key.
     */
    struct cairn_text key_scope;
    /**
     * The number of the deduplication key.
     */
    uint64_t key_n;
    /**
     * Milliseconds since 1970, by the publishing agent's clock.
     */
    uint64_t time_ms;
    /**
     * For `CAIRN_MESSAGE_GAP`: the number of skipped events, or -1 if it is unknown.
     */
    int64_t missed;
} cairn_message;

#ifdef __cplusplus
extern "C" {
#endif // __cplusplus

/**
 * Returns the message of the last failed call on this thread. Valid until another call fails.
 */
const char *cairn_error(void);

/**
 * Opens the channel `RULESET/NAME` in an agent's state directory. `zone` and `shard` select parameter
 * overrides: each one that is null or empty is the agent's own.
 * `bundle` is a fallback file shipped with the game, built by
 * `cairn build --out`: its rules apply until an agent activates a version. If `bundle` is null, the agent
 * must already have activated one. A handle serves one thread, so open one per evaluating thread. On
 * failure, `rules` is set to null.
 * `state` may instead be a bundle file, which needs no agent. `cairn_tick` picks up changes to the bundle
 * file in use, such as those of `cairn build --watch`. Paths are UTF-8 on every platform.
 */
enum cairn_status cairn_open(const char *state,
                             const char *channel,
                             const char *zone,
                             const char *shard,
                             const char *bundle,
                             struct cairn_rules **rules);

/**
 * Opens a handle for one match, which stays on the current version of `rules` for evaluation and
 * content. Every function accepts it. `cairn_tick` applies kill switches to it, but never another
 * version. It shares the thread and the reports of `rules`, and may serve another thread and outlive
 * `rules`. Closing it reports no exit. On failure, `pinned` is set to null.
 */
enum cairn_status cairn_open_pinned(struct cairn_rules *rules,
                                    struct cairn_rules **pinned);

/**
 * Closes a handle and frees all memory that its results point to. Accepts null. It reports an orderly
 * exit, so do not call it after a fatal error or from an exit handler: see `cairn_release`.
 */
void cairn_close(struct cairn_rules *rules);

/**
 * Frees a handle like `cairn_close`, for error paths, finalizers and exit handlers. Health gates count a
 * crash if `failed` is set, or if the process then fails; see docs/games-reference.md.
 */
void cairn_release(struct cairn_rules *rules,
                   bool failed);

/**
 * Declares that the game stops ticking on purpose, as an empty server that hibernates does. Until the next
 * `cairn_tick`, it counts as neither hung nor stuck.
 */
enum cairn_status cairn_idle(struct cairn_rules *rules);

/**
 * Polls for a new version; call it about once a frame. Costs a memory load when nothing changed. `changed`
 * reports whether the version or the kill switches changed, or a scheduled override may have begun or
 * ended; only a version with such overrides reads the clock. On failure, the handle keeps its version.
 * A transient fault, such as a shortage of descriptors, fails only after a minute. Prefer `cairn_update`.
 */
enum cairn_status cairn_tick(struct cairn_rules *rules,
                             bool *changed);

/**
 * Like `cairn_tick`, but fails only if the handle is null or in use. If a version or a kill switch cannot be
 * loaded, the handle keeps its rules, while the library logs the cause to standard error, tells the agent
 * and retries.
 */
enum cairn_status cairn_update(struct cairn_rules *rules,
                               bool *changed);

/**
 * Reports the game's own health check of the handle's version. A failure (`ok` is false) fails this host's
 * canary in a staged rollout, with `reason`, which may be null. It lasts until this handle signals `ok` or
 * another version is live. The call never waits for the agent.
 */
enum cairn_status cairn_signal(struct cairn_rules *rules,
                               bool ok,
                               const char *reason);

/**
 * Reports the handle's version, whether the agent is running, and how stale the rules may be.
 */
enum cairn_status cairn_live(struct cairn_rules *rules, struct cairn_version *version);

/**
 * Reports whether the handle's version runs as machine code or is interpreted, and why.
 */
enum cairn_status cairn_rules_backend(struct cairn_rules *rules, struct cairn_backend *backend);

/**
 * Evaluates the rules on the bytes of a generated context (`cairn codegen`). `misses` holds the
 * player's stored pity counters; null is a new player's. `seed` gets the seed that was used.
 */
enum cairn_status cairn_evaluate(struct cairn_rules *rules,
                                 const uint8_t *context,
                                 size_t context_bytes,
                                 const struct cairn_misses *misses,
                                 size_t misses_count,
                                 struct cairn_answer *answer,
                                 uint64_t *seed);

/**
 * Like `cairn_evaluate`, without returning the seed.
 */
enum cairn_status cairn_eval(struct cairn_rules *rules,
                             const uint8_t *context,
                             size_t context_bytes,
                             const struct cairn_misses *misses,
                             size_t misses_count,
                             struct cairn_answer *answer);

/**
 * Returns a seed that nobody can predict, for `cairn_roll`. It has 53 bits, and differs between threads
 * and forked workers.
 */
uint64_t cairn_fresh_seed(void);

/**
 * Rolls a loot table, by its game id or its name in the rules. Pass `cairn_fresh_seed()` as `seed`. A table
 * with conditional entries fails: see `cairn_evaluation_roll`.
 */
enum cairn_status cairn_roll(struct cairn_rules *rules,
                             const char *table,
                             uint32_t count,
                             uint64_t seed,
                             const struct cairn_misses *misses,
                             size_t misses_count,
                             struct cairn_answer *answer);

/**
 * Creates an evaluation, which has not begun. Reuse it: its first use of a version takes microseconds, and
 * later ones allocate nothing.
 */
struct cairn_evaluation *cairn_evaluation_new(void);

/**
 * Frees an evaluation and its result, and releases its version. Accepts null.
 */
void cairn_evaluation_free(struct cairn_evaluation *evaluation);

/**
 * Begins an evaluation of a trigger or of a timer (`timer.NAME`), on the handle's current version. Set every
 * field next; all other inputs start omitted. If `rules` is null, an evaluation that has begun before keeps
 * its version. After a failure, it cannot be set, decided or rolled until it begins again.
 */
enum cairn_status cairn_evaluation_begin(struct cairn_evaluation *evaluation,
                                         struct cairn_rules *rules,
                                         const char *on);

/**
 * Returns whether `cairn_evaluation_begin` on this handle would keep the evaluation's version, for a
 * wrapper that has one evaluation for each version.
 */
bool cairn_evaluation_is_current(const struct cairn_evaluation *evaluation,
                                 struct cairn_rules *rules);

/**
 * Sets the seed of all draws, to replay an answer. Without it, each decision and roll draws a fresh one.
 */
enum cairn_status cairn_evaluation_set_seed(struct cairn_evaluation *evaluation,
                                            uint64_t seed);

/**
 * Sets the player. Without one, a rule that reads `bucket` fails the evaluation.
 */
enum cairn_status cairn_evaluation_set_player(struct cairn_evaluation *evaluation, uint64_t player);

/**
 * Sets the time, in milliseconds since 1970. Without it, the evaluation reads the system clock.
 */
enum cairn_status cairn_evaluation_set_time(struct cairn_evaluation *evaluation, int64_t now_ms);

/**
 * Sets a field to a raw value: a decimal times 1,000,000, milliseconds or an enum index.
 */
enum cairn_status cairn_evaluation_set(struct cairn_evaluation *evaluation,
                                       const char *field,
                                       int64_t raw);

/**
 * Like `cairn_evaluation_set`, but refuses a decimal field, for C# and Java.
 */
enum cairn_status cairn_evaluation_set_int(struct cairn_evaluation *evaluation,
                                           const char *field,
                                           int64_t value);

/**
 * Sets a field from a string: `12`, `1.25`, `true`, `1m30s`, `crypt`.
 */
enum cairn_status cairn_evaluation_set_text(struct cairn_evaluation *evaluation,
                                            const char *field,
                                            const char *text);

/**
 * Sets a counter: how often its trigger occurred for the player within its window. Set each counter that a
 * rule reads, even to 0.
 */
enum cairn_status cairn_evaluation_rate(struct cairn_evaluation *evaluation,
                                        const char *counter,
                                        uint32_t count);

/**
 * Sets whether a timer is active, overriding its schedule.
 */
enum cairn_status cairn_evaluation_active(struct cairn_evaluation *evaluation,
                                          const char *timer,
                                          bool active);

/**
 * Evaluates the rules. `misses` holds the player's stored pity counters; null is a new player's. `seed`
 * gets the seed that was used. The answer is valid until the evaluation is next decided, rolled or freed.
 * The inputs are kept, and can be changed and decided again.
 */
enum cairn_status cairn_evaluation_decide(struct cairn_evaluation *evaluation,
                                          const struct cairn_misses *misses,
                                          size_t misses_count,
                                          struct cairn_answer *answer,
                                          uint64_t *seed);

/**
 * Rolls a loot table, by its game id or its name in the rules. The evaluation's inputs decide conditional
 * entries. The other arguments are those of `cairn_evaluation_decide`.
 */
enum cairn_status cairn_evaluation_roll(struct cairn_evaluation *evaluation,
                                        const char *table,
                                        uint32_t count,
                                        const struct cairn_misses *misses,
                                        size_t misses_count,
                                        struct cairn_answer *answer,
                                        uint64_t *seed);

/**
 * Begins the handle's own evaluation, with a seed and a player. `now_ms` is milliseconds since 1970, or 0
 * for the system clock. Only this thread may continue it, until the next `cairn_begin` or a tick that
 * changes the rules, so coroutines must not interleave their calls. Prefer a `cairn_evaluation`.
 */
enum cairn_status cairn_begin(struct cairn_rules *rules,
                              const char *on,
                              int64_t now_ms,
                              uint64_t seed,
                              uint64_t player);

/**
 * Ends the evaluation of `cairn_begin`, once no result or roll will follow. Only a service with long-lived
 * requests needs it, so that its reads follow new versions again.
 */
enum cairn_status cairn_end(struct cairn_rules *rules);

/**
 * `cairn_evaluation_set`, for the evaluation of `cairn_begin`.
 */
enum cairn_status cairn_set(struct cairn_rules *rules, const char *field, int64_t raw);

/**
 * `cairn_evaluation_set_text`, for the evaluation of `cairn_begin`.
 */
enum cairn_status cairn_set_text(struct cairn_rules *rules, const char *field, const char *text);

/**
 * `cairn_evaluation_rate`, for the evaluation of `cairn_begin`.
 */
enum cairn_status cairn_rate(struct cairn_rules *rules, const char *counter, uint32_t count);

/**
 * `cairn_evaluation_active`, for the evaluation of `cairn_begin`.
 */
enum cairn_status cairn_active(struct cairn_rules *rules, const char *timer, bool active);

/**
 * `cairn_evaluation_decide`, for the evaluation of `cairn_begin`. The handle owns the answer.
 */
enum cairn_status cairn_decide(struct cairn_rules *rules,
                               const struct cairn_misses *misses,
                               size_t misses_count,
                               struct cairn_answer *answer);

/**
 * `cairn_evaluation_roll`, for the evaluation of `cairn_begin`. The handle owns the answer.
 */
enum cairn_status cairn_roll_begun(struct cairn_rules *rules,
                                   const char *table,
                                   uint32_t count,
                                   const struct cairn_misses *misses,
                                   size_t misses_count,
                                   struct cairn_answer *answer);

/**
 * Pins the handle's version, to read its data tables, files, and text and list parameters. The
 * content, and every table, row, cell, text and file read from it, stays valid and unchanged until
 * `cairn_unpin`, also after `cairn_tick` and `cairn_close`. Pin again after a tick that reports a
 * change. No call on content allocates unless it fails. On failure, `content` is set to null.
 */
enum cairn_status cairn_pin(struct cairn_rules *rules, const struct cairn_content **content);

/**
 * Releases the result of one `cairn_pin`. Releasing an old version's last pin unmaps it. Accepts null.
 */
void cairn_unpin(const struct cairn_content *content);

/**
 * Reads a text or list parameter's current value in the handle's zone and shard, without a player.
 * Unless `expected_type` is null, the parameter must have that type, such as `text` or `list(int)`.
 */
enum cairn_status cairn_content_param(const struct cairn_content *content,
                                      const char *name,
                                      const char *expected_type,
                                      struct cairn_cell *cell);

/**
 * Reads a plain file, by a path such as `config/server.yaml`.
 */
enum cairn_status cairn_content_file(const struct cairn_content *content,
                                     const char *path,
                                     struct cairn_file *file);

/**
 * Lists the files, in ascending order of their paths. Returns false after the last position.
 */
bool cairn_content_file_at(const struct cairn_content *content,
                           size_t position,
                           struct cairn_file *file);

/**
 * Finds a data table. Unless `expected_key` is null, the key column must have that name.
 */
enum cairn_status cairn_content_table(const struct cairn_content *content,
                                      const char *name,
                                      const char *expected_key,
                                      struct cairn_table *table);

/**
 * Finds a column's index, which is valid for this content only. Unless `expected_type` is null, the
 * column must have that type, such as `int`, `list(text)` or an enum's name, and may be optional only
 * if `allow_empty` is set.
 */
enum cairn_status cairn_table_column(const struct cairn_table *table,
                                     const char *name,
                                     const char *expected_type,
                                     bool allow_empty,
                                     size_t *index);

/**
 * Describes the column with this index.
 */
enum cairn_status cairn_table_column_at(const struct cairn_table *table,
                                        size_t index,
                                        struct cairn_column *column);

/**
 * Looks up a row, in constant time, in a table whose key is text, a symbol or an enum value's name.
 * A composite key is its parts joined by commas, such as `mage,2`, with a backslash before each comma
 * or backslash within a part.
 * `key` need not be NUL-terminated. A missing key is not a failure: `row->found` is false.
 */
enum cairn_status cairn_table_row(const struct cairn_table *table,
                                  const char *key,
                                  size_t key_length,
                                  struct cairn_row *row);

/**
 * Looks up a row, in constant time, in a table whose key is an int. A missing key is not a failure:
 * `row->found` is false.
 */
enum cairn_status cairn_table_row_int(const struct cairn_table *table,
                                      int64_t key,
                                      struct cairn_row *row);

/**
 * Lists the rows, in ascending order of their keys. From `row_count` on, `row->found` is false.
 */
enum cairn_status cairn_table_row_at(const struct cairn_table *table,
                                     size_t position,
                                     struct cairn_row *row);

/**
 * Reads a row's cell, by the index of its column.
 */
enum cairn_status cairn_row_cell(const struct cairn_row *row,
                                 size_t column,
                                 struct cairn_cell *cell);

/**
 * Moves the first item of `list` into `item`. Returns false if no item is left, or if `list` is not a
 * list. To read a list twice, copy its cell first.
 */
bool cairn_list_next(struct cairn_cell *list,
                     struct cairn_cell *item);

/**
 * Converts text to a player id, as audiences and the HTTP API do: a decimal number is itself, a UUID with
 * hyphens is the XOR of its halves, and other text is hashed. Empty text is 0, which means no player.
 * `text` need not be NUL-terminated. Allocates nothing.
 */
enum cairn_status cairn_player_id(const char *text,
                                  size_t length,
                                  uint64_t *player);

/**
 * Reads a parameter's current value in the handle's zone and shard, without a player. For text and
 * lists, see `cairn_pin`.
 */
enum cairn_status cairn_param(struct cairn_rules *rules,
                              const char *name,
                              struct cairn_value *value);

/**
 * Like `cairn_param`, for a player and a time. Player 0 is in no audience or experiment. `now_ms` is
 * milliseconds since 1970, or 0 for the system clock. `variant` names the override that supplied the
 * value, or is `default`. Allocates nothing.
 */
enum cairn_status cairn_param_for(struct cairn_rules *rules,
                                  const char *name,
                                  uint64_t player,
                                  int64_t now_ms,
                                  struct cairn_value *value,
                                  struct cairn_text *variant);

/**
 * Like `cairn_content_param`, with the player, time and variant of `cairn_param_for`. The variant stays
 * valid until `cairn_unpin`.
 */
enum cairn_status cairn_content_param_for(const struct cairn_content *content,
                                          const char *name,
                                          const char *expected_type,
                                          uint64_t player,
                                          int64_t now_ms,
                                          struct cairn_cell *cell,
                                          struct cairn_text *variant);

/**
 * Declares a web service, which is judged by its requests instead of its ticks, and is idle while none is
 * open. A request has failed once it is open for `timeout_ms`; 0 means 10,000. With `has_frames`, the ticks
 * stay observed too, and requests do not update. Pins and forked children share this.
 */
enum cairn_status cairn_serve_requests(struct cairn_rules *rules,
                                       uint32_t timeout_ms,
                                       bool has_frames);

/**
 * Updates the rules as `cairn_update` does, and begins a request. The first call declares a service, unless
 * `cairn_serve_requests` has. On failure, `request` is set to null.
 */
enum cairn_status cairn_request_begin(struct cairn_rules *rules,
                                      bool *changed,
                                      struct cairn_request **request);

/**
 * Declares a long poll or a stream, which is never overdue. While only such requests are open, each
 * evaluation and read first updates the rules. None does from `cairn_pin` until a change is reported. From
 * `cairn_begin` until `cairn_end`, only another `cairn_begin` does. Accepts null.
 */
void cairn_request_long_lived(struct cairn_request *request);

/**
 * Records whether the client left before any response. Call it for every request if the server can tell,
 * because only such requests are compared with the baseline's. Accepts null.
 */
void cairn_request_client_left(struct cairn_request *request,
                               bool has_left);

/**
 * Ends and frees a request. Pass false for a failure, such as a status of 500 and up. Accepts null.
 */
void cairn_request_end(struct cairn_request *request, bool ok);

/**
 * Like `cairn_update`, but does not count as the game's progress.
 */
enum cairn_status cairn_poll(struct cairn_rules *rules, bool *changed);

/**
 * Opens a session of the handle's current version and kill switches. On failure, `session` is set to null.
 */
enum cairn_status cairn_session_open(struct cairn_rules *rules,
                                     struct cairn_session **session);

/**
 * Opens another session of the same version. On failure, `clone` is set to null.
 */
enum cairn_status cairn_session_clone(const struct cairn_session *session,
                                      struct cairn_session **clone);

/**
 * Returns the frames that answer a request, which are binary and valid until the session's next call. They
 * are empty if the request has no response, or after an internal error.
 */
struct cairn_text cairn_session_request(struct cairn_session *session,
                                        uint32_t kind,
                                        const uint8_t *body,
                                        size_t length);

/**
 * Frees a session. Accepts null.
 */
void cairn_session_close(struct cairn_session *session);

/**
 * Opens a publisher; the agent may start later. `agent` is the directory of `cairn_open`, `unix:PATH`
 * or `http://HOST:PORT`. Null selects `CAIRN_ADDR`, then `CAIRN_GAMES`, then `http://127.0.0.1:7600`.
 * An event counts as stored once the agent and `replicas` other nodes have it on disk. It is retried
 * for `timeout_ms`, or for 60 s if that is 0. On failure, `publisher` is set to null.
 */
enum cairn_status cairn_publisher_open(const char *agent,
                                       uint32_t replicas,
                                       uint32_t timeout_ms,
                                       struct cairn_publisher **publisher);

/**
 * Queues a copy of an event without blocking. `ticket` identifies its receipt, and counts from 1.
 * Returns `CAIRN_REFUSED` for an invalid event, and `CAIRN_FULL` while 4,096 events have no receipt.
 */
enum cairn_status cairn_publish(struct cairn_publisher *publisher,
                                const struct cairn_event *event,
                                uint64_t *ticket);

/**
 * Takes the next receipt, in ticket order, waiting up to `wait_ms`; pass 0 in a frame. The latest
 * 8,192 receipts are kept. Its strings are valid until the next call of this function on the handle.
 */
enum cairn_status cairn_publisher_next(struct cairn_publisher *publisher,
                                       uint32_t wait_ms,
                                       struct cairn_receipt *receipt);

/**
 * Waits until every event published so far has a receipt, or returns `CAIRN_TIMEOUT`. Returns
 * `CAIRN_REFUSED`, once, if an event failed whose receipt the game has not taken.
 */
enum cairn_status cairn_publisher_flush(struct cairn_publisher *publisher, uint32_t timeout_ms);

/**
 * Reports the number of events without a receipt, and the problem of the last attempt.
 */
enum cairn_status cairn_publisher_health(struct cairn_publisher *publisher,
                                         struct cairn_health *health);

/**
 * Flushes, then frees the handle whatever the status. Accepts null.
 */
enum cairn_status cairn_publisher_close(struct cairn_publisher *publisher, uint32_t timeout_ms);

/**
 * Subscribes in the background. `agent` is as for `cairn_publisher_open`. Each running consumer at an
 * agent needs its own `name`. Without `topics` it gets all, and without `channels` the agent's. It
 * resumes after `cursor` or, if that is null, after the name's last acknowledgement. On failure,
 * `consumer` is set to null.
 *
 * Save the latest message's cursor with the game's state, and pass it here. Otherwise a crash loses
 * the events that were acknowledged after the last save.
 */
enum cairn_status cairn_consumer_open(const char *agent,
                                      const char *name,
                                      const char *const *topics,
                                      size_t topic_count,
                                      const char *const *channels,
                                      size_t channel_count,
                                      const char *cursor,
                                      struct cairn_consumer **consumer);

/**
 * Like `cairn_consumer_open`, but skips events that are older than `max_age_ms`, and reports them as
 * `CAIRN_MESSAGE_GAP`. The age must be positive.
 */
enum cairn_status cairn_consumer_open_max_age(const char *agent,
                                              const char *name,
                                              const char *const *topics,
                                              size_t topic_count,
                                              const char *const *channels,
                                              size_t channel_count,
                                              const char *cursor,
                                              uint64_t max_age_ms,
                                              struct cairn_consumer **consumer);

/**
 * Takes the next message, waiting up to `wait_ms`; pass 0 in a frame. Its strings are valid until the
 * next call of this function on the handle. Transient errors are retried in the background; after a
 * permanent one, every call returns `CAIRN_ENDED`.
 */
enum cairn_status cairn_consumer_next(struct cairn_consumer *consumer,
                                      uint32_t wait_ms,
                                      struct cairn_message *message);

/**
 * Acknowledges all messages up to `sequence`, without blocking. Delivery pauses at 256 unacknowledged
 * events, also for a game that stores its own cursor.
 */
enum cairn_status cairn_consumer_ack(struct cairn_consumer *consumer,
                                     uint64_t sequence);

/**
 * Waits until the acknowledgements so far are on the agent's disk, or returns `CAIRN_TIMEOUT` or
 * `CAIRN_ENDED`.
 */
enum cairn_status cairn_consumer_flush(struct cairn_consumer *consumer, uint32_t timeout_ms);

/**
 * Reports the number of unacknowledged events, and any problem that blocks delivery.
 */
enum cairn_status cairn_consumer_health(struct cairn_consumer *consumer,
                                        struct cairn_health *health);

/**
 * Flushes, then frees the handle whatever the status. Accepts null.
 */
enum cairn_status cairn_consumer_close(struct cairn_consumer *consumer, uint32_t timeout_ms);

#ifdef __cplusplus
}  // extern "C"
#endif  // __cplusplus

#endif  /* CAIRN_H */
