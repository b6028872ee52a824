package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.Arena;
import java.lang.foreign.MemorySegment;
import java.util.Objects;

/** An event to publish. */
public final class Event {
    private static final int BYTES = 48;

    /**
     * Identifies an occurrence, so that consumers receive it once even if several servers publish it.
     *
     * @param scope the name of a sequence of occurrences
     * @param n the number within that sequence
     */
    public record Key(String scope, long n) {}

    private final String topic;
    private final String payload;
    private String channel;
    private Key key;
    private String after;

    /** Creates an event whose payload is JSON text, or null for none. */
    public Event(String topic, String payload) {
        this.topic = topic;
        this.payload = payload;
    }

    /**
     * Delivers the event only to consumers of the channel {@code RULESET/NAME}, or to all with {@code *}. By
     * default it reaches those that share a channel name with the agent.
     */
    public Event channel(String channel) {
        this.channel = channel;
        return this;
    }

    /** Sets the event's {@link Key}. The publisher's own retries are deduplicated without one. */
    public Event key(String scope, long n) {
        key = new Key(Objects.requireNonNull(scope, "scope"), n);
        return this;
    }

    /** Orders the event after everything that a {@link Message#cursor} covers. */
    public Event after(String cursor) {
        after = cursor;
        return this;
    }

    MemorySegment write(Arena arena) {
        MemorySegment event = arena.allocate(BYTES, Long.BYTES);
        event.set(ADDRESS, 0, Native.string(arena, topic));
        event.set(ADDRESS, 8, Native.string(arena, payload));
        event.set(ADDRESS, 16, Native.string(arena, channel));
        if (key != null) {
            event.set(ADDRESS, 24, Native.string(arena, key.scope));
            event.set(JAVA_LONG, 32, key.n);
        }
        event.set(ADDRESS, 40, Native.string(arena, after));
        return event;
    }
}
