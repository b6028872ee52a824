package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;
import java.time.Duration;

/**
 * Publishes events in order from a background thread, with idempotency keys and retries. It runs until it is closed.
 *
 * <p>Any thread may call its methods, but only one at a time may poll. A failed call throws {@link CairnException},
 * and a call after {@link #close()} throws {@link IllegalStateException}.
 */
public final class EventPublisher implements AutoCloseable {
    private static final Endpoint<Receipt> ENDPOINT =
            new Endpoint<>("cairn_publisher", Receipt.BYTES, Receipt::read);
    private static final MethodHandle OPEN =
            Native.function("cairn_publisher_open", ADDRESS, JAVA_INT, JAVA_INT, ADDRESS);
    private static final MethodHandle PUBLISH = Native.function("cairn_publish", ADDRESS, ADDRESS, ADDRESS);

    /** The optional settings of {@link EventPublisher#open(Options)}. */
    public static final class Options {
        private String agent;
        private int replicas;
        private int timeoutMs;

        /** Starts with the defaults. */
        public Options() {}

        /** Names the agent: {@code http://HOST:PORT}, {@code unix:PATH} or its games directory. */
        public Options agent(String agent) {
            this.agent = agent;
            return this;
        }

        /** Sets how many other nodes must store an event. The default, 0, waits only for the agent. */
        public Options replicas(int replicas) {
            this.replicas = Native.unsigned("replicas", replicas);
            return this;
        }

        /** Sets how long an event is retried. The default is 60 seconds. */
        public Options timeout(Duration timeout) {
            timeoutMs = Math.max(1, Native.millis(timeout));
            return this;
        }
    }

    private final Handle handle;

    private EventPublisher(Handle handle) {
        this.handle = handle;
    }

    /** Starts a publisher for the agent in {@code CAIRN_ADDR} or {@code CAIRN_GAMES}, which may start later. */
    public static EventPublisher open() {
        return open(new Options());
    }

    /** Starts a publisher with options. */
    public static EventPublisher open(Options options) {
        return new EventPublisher(ENDPOINT.open("EventPublisher", (out, arena) ->
                (int) OPEN.invokeExact(Native.string(arena, options.agent), options.replicas, options.timeoutMs, out)));
    }

    /** Queues an event whose payload is JSON text; see {@link #publish(Event)}. */
    public long publish(String topic, String payload) {
        return publish(new Event(topic, payload));
    }

    /**
     * Queues an event without waiting, and returns the ticket of its {@link Receipt}.
     *
     * @throws CairnException {@link Status#REFUSED} for an invalid event, {@link Status#FULL} if 4,096 are pending
     */
    public long publish(Event event) {
        // A concurrent close either refuses this event or flushes it.
        synchronized (handle) {
            return handle.shared((publisher, arena) -> {
                MemorySegment ticket = arena.allocate(JAVA_LONG);
                Native.check((int) PUBLISH.invokeExact(publisher, event.write(arena), ticket));
                return ticket.get(JAVA_LONG, 0);
            });
        }
    }

    /** Returns the next receipt in ticket order, or null, without waiting. The latest 8,192 are kept. */
    public Receipt poll() {
        return ENDPOINT.next(handle, 0);
    }

    /** Waits for the next receipt. Returns null after the timeout. */
    public Receipt poll(Duration timeout) throws InterruptedException {
        return ENDPOINT.await(handle, timeout);
    }

    /**
     * Waits until every queued event is stored. The wait cannot be interrupted.
     *
     * @throws CairnException {@link Status#TIMEOUT}, or {@link Status#REFUSED} for a failure that was not polled
     */
    public void flush(Duration timeout) {
        handle.shared(Handle.checked(ENDPOINT.flush(timeout)));
    }

    /** Returns the number of pending events and the current error. */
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
}
