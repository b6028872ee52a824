package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_BOOLEAN;
import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.Arena;
import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.lang.invoke.MethodHandles;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.concurrent.TimeUnit;

/**
 * Receives events into a queue that the game drains in its tick, and reconnects by itself until it is closed.
 *
 * <p>Any thread may call its methods, but only one at a time may poll. A failed call throws {@link CairnException},
 * and a call after {@link #close()} throws {@link IllegalStateException}.
 */
public final class EventConsumer implements AutoCloseable {
    private static final int MESSAGE_BYTES = 136;
    private static final Endpoint<Message> ENDPOINT =
            new Endpoint<>("cairn_consumer", MESSAGE_BYTES, EventConsumer::read);
    private static final MethodHandle OPEN = Native.function(
            "cairn_consumer_open", ADDRESS, ADDRESS, ADDRESS, JAVA_LONG, ADDRESS, JAVA_LONG, ADDRESS, ADDRESS);
    private static final MethodHandle OPEN_MAX_AGE = Native.function(
            "cairn_consumer_open_max_age",
            ADDRESS, ADDRESS, ADDRESS, JAVA_LONG, ADDRESS, JAVA_LONG, ADDRESS, JAVA_LONG, ADDRESS);
    private static final int MAX_AGE_ARGUMENT = 7;
    private static final MethodHandle ACK = Native.function("cairn_consumer_ack", ADDRESS, JAVA_LONG);

    /** The optional settings of {@link EventConsumer#open(String, Options)}. */
    public static final class Options {
        private String agent;
        private List<String> topics = List.of();
        private List<String> channels = List.of();
        private String cursor;
        private long maxAgeMs;

        /** Starts with the defaults. */
        public Options() {}

        /** Names the agent: {@code http://HOST:PORT}, {@code unix:PATH} or its games directory. */
        public Options agent(String agent) {
            this.agent = agent;
            return this;
        }

        /** Selects topics. The default is all of them. */
        public Options topics(String... topics) {
            this.topics = List.of(topics);
            return this;
        }

        /** Selects channels. The default is those that the agent serves. */
        public Options channels(String... channels) {
            this.channels = List.of(channels);
            return this;
        }

        /**
         * Resumes after the {@link Message#cursor} that the game saved with its state. With null, the agent's cursor
         * applies, which skips acknowledged events even if a crash has lost their effects.
         */
        public Options cursor(String cursor) {
            this.cursor = cursor;
            return this;
        }

        /**
         * Skips older events, and reports them as a {@link Message.Gap}.
         *
         * @throws IllegalArgumentException unless the age is positive
         */
        public Options maxAge(Duration maxAge) {
            if (!maxAge.isPositive()) {
                throw new IllegalArgumentException("the maximum age is " + maxAge + "; it must be positive");
            }
            this.maxAgeMs = Math.max(TimeUnit.MILLISECONDS.convert(maxAge), 1);
            return this;
        }
    }

    private final Handle handle;

    private EventConsumer(Handle handle) {
        this.handle = handle;
    }

    /** Subscribes to topics, or to all, at the agent in {@code CAIRN_ADDR} or {@code CAIRN_GAMES}. */
    public static EventConsumer open(String name, String... topics) {
        return open(name, new Options().topics(topics));
    }

    /** Subscribes with options. The call does not wait for the agent; {@link Message.Subscribed} confirms it. */
    public static EventConsumer open(String name, Options options) {
        List<String> topics = options.topics;
        List<String> channels = options.channels;
        MethodHandle open = options.maxAgeMs == 0
                ? OPEN
                : MethodHandles.insertArguments(OPEN_MAX_AGE, MAX_AGE_ARGUMENT, options.maxAgeMs);
        return new EventConsumer(ENDPOINT.open("EventConsumer", (out, arena) -> (int) open.invokeExact(
                Native.string(arena, options.agent),
                Native.string(arena, name),
                strings(arena, topics),
                (long) topics.size(),
                strings(arena, channels),
                (long) channels.size(),
                Native.string(arena, options.cursor),
                out)));
    }

    /**
     * Returns the next message, or null, without waiting.
     *
     * @throws CairnException {@link Status#ENDED} if the agent refused the subscription, or another took its name
     */
    public Message poll() {
        return ENDPOINT.next(handle, 0);
    }

    /** Waits for the next message. Returns null after the timeout, and throws like {@link #poll()}. */
    public Message poll(Duration timeout) throws InterruptedException {
        return ENDPOINT.await(handle, timeout);
    }

    /**
     * Acknowledges a message of this consumer and all earlier ones, without waiting. The agent pauses at 256
     * unacknowledged events, also if the game stores its own cursor.
     */
    public void ack(Message message) {
        // A concurrent close either refuses this acknowledgement or flushes it.
        synchronized (handle) {
            handle.shared(Handle.checked((consumer, _) -> (int) ACK.invokeExact(consumer, message.sequence())));
        }
    }

    /** Waits until the acknowledgements are on the agent's disk, or throws. The wait cannot be interrupted. */
    public void flush(Duration timeout) {
        handle.shared(Handle.checked(ENDPOINT.flush(timeout)));
    }

    /** Returns the number of unacknowledged events and the current error. */
    public Health health() {
        return ENDPOINT.health(handle);
    }

    /** Flushes for up to 5 seconds and stops; see {@link #close(Duration)}. */
    @Override
    public void close() {
        close(Endpoint.CLOSE_TIMEOUT);
    }

    /** Flushes and stops. It throws like {@link #flush}, and is closed even then. Closing again does nothing. */
    public void close(Duration timeout) {
        handle.close(ENDPOINT.flush(timeout));
    }

    private static MemorySegment strings(Arena arena, List<String> texts) {
        MemorySegment array = arena.allocate(ADDRESS, texts.size());
        for (int index = 0; index < texts.size(); index++) {
            array.setAtIndex(ADDRESS, index, Native.string(arena, texts.get(index)));
        }
        return array;
    }

    private static Message read(MemorySegment message) {
        long sequence = message.get(JAVA_LONG, 8);
        String cursor = Native.text(message, 16);
        String scope = Native.text(message, 96);
        long missed = message.get(JAVA_LONG, 128);
        return switch (message.get(JAVA_INT, 0)) {
            case 1 -> new Message.Delivery(
                    sequence,
                    cursor,
                    Native.text(message, 32),
                    Native.text(message, 48),
                    Native.text(message, 64),
                    Native.text(message, 80),
                    scope.isEmpty() ? Optional.empty() : Optional.of(new Event.Key(scope, message.get(JAVA_LONG, 112))),
                    Instant.ofEpochMilli(message.get(JAVA_LONG, 120)));
            case 2 -> new Message.Gap(sequence, cursor, missed < 0 ? OptionalLong.empty() : OptionalLong.of(missed));
            case 3 -> new Message.Subscribed(sequence, cursor, message.get(JAVA_BOOLEAN, 4));
            default -> null;
        };
    }
}
