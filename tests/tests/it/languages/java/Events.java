import static java.nio.charset.StandardCharsets.UTF_8;

import cairn.game.EventConsumer;
import cairn.game.EventPublisher;
import cairn.game.Message;
import cairn.game.Receipt;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Objects;

/** Publishes and consumes as {@code events.rs} describes. */
final class Events {
    private static final Duration TIMEOUT = Duration.ofSeconds(60);

    private static EventPublisher queue() {
        EventPublisher publisher = EventPublisher.open();
        var input = new BufferedReader(new InputStreamReader(System.in, UTF_8));
        input.lines().forEach(payload -> publisher.publish("drop", payload));
        return publisher;
    }

    private static void publish() {
        try (EventPublisher publisher = queue()) {
            publisher.flush(TIMEOUT);
            for (Receipt receipt; (receipt = publisher.poll()) != null; ) {
                Safety.equal(Receipt.Kind.STORED, receipt.kind());
                System.out.println("stored " + receipt.id());
            }
        }
    }

    private static void consume(String name, int count, EventConsumer.Options options) throws InterruptedException {
        try (var consumer = EventConsumer.open(name, options.topics("drop"))) {
            for (int received = 0; received < count; ) {
                Message message = Objects.requireNonNull(consumer.poll(TIMEOUT), () -> consumer.health().toString());
                System.out.println(switch (message) {
                    case Message.Subscribed subscribed -> "subscribed " + subscribed.newConsumer();
                    case Message.Gap gap -> "gap " + gap.missed().orElse(-1);
                    case Message.Delivery event -> {
                        received++;
                        yield String.join(" ", "event", event.id(), event.cursor(), event.payload());
                    }
                });
                consumer.ack(message);
            }
            consumer.flush(TIMEOUT);
        }
    }

    public static void main(String[] arguments) throws InterruptedException {
        if (arguments[0].equals("publish")) {
            publish();
        } else if (arguments[0].equals("exit")) {
            queue();
        } else {
            var options = new EventConsumer.Options().cursor(arguments.length > 3 ? arguments[3] : null);
            if (arguments.length > 4) {
                options.maxAge(Duration.ofMillis(Long.parseLong(arguments[4])));
            }
            consume(arguments[1], Integer.parseInt(arguments[2]), options);
        }
    }
}
