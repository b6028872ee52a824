import cairn.game.Answer;
import cairn.game.CairnException;
import cairn.game.Cell;
import cairn.game.Content;
import cairn.game.Evaluation;
import cairn.game.Event;
import cairn.game.EventConsumer;
import cairn.game.EventPublisher;
import cairn.game.Message;
import cairn.game.Miss;
import cairn.game.Receipt;
import cairn.game.Row;
import cairn.game.Rules;
import cairn.game.Status;
import cairn.game.Table;
import cairn.generated.Cases;
import java.math.BigDecimal;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.AbstractList;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.stream.IntStream;
import java.util.stream.Stream;

/** Checks what the shared cases do not: invalid input, closing, threads, and the remaining structure fields. */
final class Safety {
    private static final Path GAMES = Path.of(System.getenv().getOrDefault("CAIRN_GAMES", ""));
    private static final Duration TIMEOUT = Duration.ofSeconds(60);

    interface Action {
        void run() throws Exception;
    }

    static void equal(Object expected, Object actual) {
        if (!Objects.equals(expected, actual)) {
            throw new AssertionError("expected " + expected + ", got " + actual);
        }
    }

    static <T> T thrown(Class<T> type, Action action) {
        try {
            action.run();
        } catch (Exception error) {
            if (!type.isInstance(error)) {
                throw new AssertionError("expected " + type, error);
            }
            return type.cast(error);
        }
        throw new AssertionError("expected " + type);
    }

    private static void fails(Status status, String text, Action action) {
        CairnException error = thrown(CairnException.class, action);
        if (error.status() != status || !error.getMessage().contains(text)) {
            throw new AssertionError("expected " + status + " with " + text + ", got " + error.status(), error);
        }
    }

    private static void inputs(String channel) {
        equal(0xb6680701fc8c52d3L, Rules.playerId(UUID.fromString("123e4567-e89b-12d3-a456-426614174000")));
        fails(Status.NOT_LIVE, "cases/other", () -> Rules.open(GAMES, "cases/other"));
        var shipped = new Rules.Options().bundle(Path.of("cases.bundle"));
        try (Rules rules = Rules.open(Path.of("no-agent"), channel, shipped)) {
            equal(0L, rules.live().generation());
            equal("interpreter", rules.backend().name());
        }
        try (Rules rules = Rules.open(GAMES, channel)) {
            var live = rules.live();
            equal(Cases.Schema.HASH, live.schema());
            equal("cases RUNNING", live.ruleset() + " " + live.agent());
            equal(false, rules.tick());
            fails(Status.REFUSED, "NUL", () -> rules.param("coins\0more"));
            fails(Status.REFUSED, "missing", () -> rules.param(null));
            fails(Status.REFUSED, "-1", () -> rules.roll("gems", -1, 0, List.of()));
            fails(Status.REFUSED, "`zone` is not set", () -> rules.eval(new Cases.BossKillContext().setLevel(1)));
            fails(Status.REFUSED, "101, expected 1 to 100", () -> new Cases.BossKillContext().setLevel(101));
            Evaluation kill = rules.begin("boss_kill", 0, -1, new UUID(1, 2)).set("first", true).set("zone", "crypt");
            fails(Status.REFUSED, "moon", () -> kill.set("zone", "moon"));
            // The time 0 is the clock, by which the offer has ended.
            equal(List.of("present"), rules.begin("redeem", 0, 0, 0).rate("presents", 0).decide().fired());
        }
    }

    private static void typedGetters(String channel) {
        try (Rules rules = Rules.open(GAMES, channel); Content content = rules.pin()) {
            Instant newYear = Instant.parse("2026-01-01T00:00:00Z");
            equal(true, rules.param("open").flag());
            equal(100L, rules.param("coins").integer());
            equal(new BigDecimal("1.250000"), rules.param("bonus").decimal());
            equal(Duration.ofSeconds(90), rules.param("cooldown").duration());
            equal(newYear, rules.param("opened").instant());
            fails(Status.REFUSED, "`bonus` is DECIMAL, expected an integer", rules.param("bonus")::integer);

            var greeting = rules.begin("login", 0, 0, 0).rate("logins", 3).decide().outcomes().getFirst();
            equal(3L, greeting.value("logins").integer());
            fails(Status.REFUSED, "`greeting` has no `coins`", () -> greeting.value("coins"));

            Row sword = content.table("weapons").row("sword").orElseThrow();
            equal(12L, sword.cell("damage").integer());
            equal(new BigDecimal("1.500000"), sword.cell("weight").decimal());
            equal(Duration.ofSeconds(1), sword.cell("reload").duration());
            equal(newYear, sword.cell("added").instant());
            fails(Status.REFUSED, "INT, expected a decimal", sword.cell("damage")::decimal);
        }
    }

    private static void tickFollowsTheAgent(String channel) throws Exception {
        try (Rules rules = Rules.open(GAMES, channel)) {
            for (String command : List.of("kill", "unkill")) {
                var cairn = new ProcessBuilder("bin/cairn", command, "night_luck", "--reason", "test");
                equal(0, cairn.inheritIO().start().waitFor());
                Instant deadline = Instant.now().plus(TIMEOUT);
                Evaluation login = rules.begin("login").player(7).rate("logins", 0);
                while (!rules.tick()) {
                    equal(true, Instant.now().isBefore(deadline));
                    Thread.yield();
                }
                var context = new Cases.LoginContext().player(7).rateLogins(0);
                equal(command.equals("kill"), rules.eval(context).off().contains("night_luck"));
                equal(command.equals("kill"), login.decide().off().contains("night_luck"));
            }
        }
    }

    /** The list runs inside the call, so the overlap does not depend on timing. */
    private static void closeDuringACall(String channel) {
        Rules rules = Rules.open(GAMES, channel);
        Answer expected = rules.roll("gems", 3, 7, List.of());
        List<Miss> closing = new AbstractList<>() {
            @Override
            public int size() {
                CompletableFuture.runAsync(rules::close).join();
                return 0;
            }

            @Override
            public Miss get(int index) {
                throw new IndexOutOfBoundsException(index);
            }
        };
        equal(expected, rules.roll("gems", 3, 7, closing));
        thrown(IllegalStateException.class, rules::tick);
        rules.close();
    }

    private static void closeWhileThreadsRead(String channel) throws InterruptedException {
        Content content;
        try (Rules rules = Rules.open(GAMES, channel)) {
            content = rules.pin();
        }
        Table weapons = content.table("weapons");
        Row sword = weapons.row("sword").orElseThrow();
        Cell name = sword.cell("name");
        equal(new Table.Column("steps", Cell.Kind.INT, true, false), weapons.columns().get(weapons.column("steps")));
        fails(Status.REFUSED, "expected a number", name::raw);
        fails(Status.REFUSED, "no column 999", () -> sword.cell(999));
        fails(Status.REFUSED, "got a number", () -> weapons.row(1));

        var reads = new CountDownLatch(1000);
        Runnable read = () -> thrown(IllegalStateException.class, () -> {
            while (sword.cell("name").text().equals("Short sword")) {
                reads.countDown();
            }
        });
        var readers = Stream.generate(() -> CompletableFuture.runAsync(read, Thread::startVirtualThread))
                .limit(4).toList();
        equal(true, reads.await(TIMEOUT.toSeconds(), TimeUnit.SECONDS));
        content.close();
        readers.forEach(CompletableFuture::join);
        thrown(IllegalStateException.class, () -> weapons.row("sword"));
        thrown(IllegalStateException.class, content::paths);
        equal("Short sword", name.text());
    }

    private static void eventFields(String channel) throws InterruptedException {
        var options = new EventConsumer.Options().agent(GAMES.toString()).topics("other", "raid").channels(channel);
        try (EventConsumer consumer = EventConsumer.open("fields", options);
                EventPublisher publisher = EventPublisher.open()) {
            String start = ((Message.Subscribed) consumer.poll(TIMEOUT)).cursor();
            equal(null, consumer.poll());
            String payload = "\"\u00e9\ud83d\udc09\"";
            long ticket = publisher.publish(new Event("raid", payload).channel(channel).key("night", 7).after(start));
            var event = (Message.Delivery) consumer.poll(TIMEOUT);
            equal(new Receipt(Receipt.Kind.STORED, ticket, event.id(), "", ""), publisher.poll(TIMEOUT));
            equal(List.of("raid", channel, payload), List.of(event.topic(), event.channel(), event.payload()));
            equal(Optional.of(new Event.Key("night", 7)), event.key());
            equal(0L, Duration.between(event.time(), Instant.now()).toDays());
            equal(1L, consumer.health().pending());
            consumer.ack(event);
            Thread.currentThread().interrupt();
            thrown(InterruptedException.class, () -> consumer.poll(TIMEOUT));
        }
    }

    private static void eventsWithoutAnAgent() throws InterruptedException {
        var options = new EventPublisher.Options().agent("unix:missing.sock");
        EventPublisher publisher = EventPublisher.open(options);
        fails(Status.REFUSED, "JSON", () -> publisher.publish("raid", "{"));
        fails(Status.FULL, "", () -> IntStream.range(0, 5000).forEach(_ -> publisher.publish("raid", null)));
        fails(Status.TIMEOUT, "", () -> publisher.close(Duration.ZERO));
        thrown(IllegalStateException.class, () -> publisher.publish("raid", null));
        publisher.close();
        try (EventPublisher brief = EventPublisher.open(options.timeout(Duration.ofMillis(1)))) {
            brief.publish("raid", null);
            equal(Receipt.Kind.FAILED, brief.poll(TIMEOUT).kind());
        }

        EventConsumer consumer = EventConsumer.open("waiting", new EventConsumer.Options().agent("unix:missing.sock"));
        var waiting = CompletableFuture.runAsync(
                () -> thrown(IllegalStateException.class, () -> consumer.poll(TIMEOUT)));
        consumer.close();
        waiting.join();
    }

    public static void main(String[] arguments) throws Exception {
        inputs(arguments[0]);
        typedGetters(arguments[0]);
        tickFollowsTheAgent(arguments[0]);
        closeDuringACall(arguments[0]);
        closeWhileThreadsRead(arguments[0]);
        eventFields(arguments[0]);
        eventsWithoutAnAgent();
    }
}
