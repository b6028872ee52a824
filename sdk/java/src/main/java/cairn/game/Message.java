package cairn.game;

import java.time.Instant;
import java.util.Optional;
import java.util.OptionalLong;

/** A message from a {@link EventConsumer}. Acknowledge it once it is processed. */
public sealed interface Message {
    /** Returns the message's number within its {@link EventConsumer} object. */
    long sequence();

    /** Returns the position after this message. Save it with the game, for {@link EventConsumer.Options#cursor}. */
    String cursor();

    /**
     * An event.
     *
     * @param sequence see {@link Message#sequence}
     * @param cursor see {@link Message#cursor}
     * @param id the event's unique id
     * @param topic its topic
     * @param channel its channel; empty if it has none
     * @param payload JSON text; {@code "null"} if it has none
     * @param key the key that its publisher set
     * @param time the time of publication
     */
    record Delivery(
            long sequence, String cursor, String id, String topic, String channel, String payload,
            Optional<Event.Key> key, Instant time) implements Message {}

    /**
     * Events were skipped: they expired, exceeded the maximum age, or might be repeats.
     *
     * @param sequence see {@link Message#sequence}
     * @param cursor see {@link Message#cursor}
     * @param missed their number, if it is known
     */
    record Gap(long sequence, String cursor, OptionalLong missed) implements Message {}

    /**
     * The consumer has connected or reconnected.
     *
     * @param sequence see {@link Message#sequence}
     * @param cursor see {@link Message#cursor}
     * @param newConsumer whether the agent did not know this consumer
     */
    record Subscribed(long sequence, String cursor, boolean newConsumer) implements Message {}
}
