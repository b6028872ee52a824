import cairn.game.CairnException;
import cairn.game.Evaluation;
import cairn.game.EventConsumer;
import cairn.game.EventPublisher;
import cairn.game.Rules;
import cairn.generated.Cases;
import java.math.BigDecimal;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.LongConsumer;

/** The requests of contract.rs. Each caller passes its own number as the field {@code born}, which the rules return. */
final class Contract {
    private static Evaluation begin(Rules rules, long caller) {
        return rules.begin("boss_kill", 1, 1, 1).set("born", caller).set("level", 10).set("zone", "crypt");
    }

    private static Evaluation complete(Evaluation evaluation) {
        return evaluation.set("first", false).set("took", 0).setDecimal("share", BigDecimal.ONE);
    }

    private static long paid(Evaluation evaluation, String name) {
        return evaluation.decide(List.of()).outcomes().getFirst().raw(name).getAsLong();
    }

    /** Only a caller of level 50 or more can get cheese. */
    private static boolean rollsCheese(Evaluation evaluation) {
        return evaluation.rollBegun("cellar", 100).drops().stream().anyMatch(drop -> drop.item().equals("cheese"));
    }

    private static void catchErrors(Rules rules) {
        Safety.thrown(CairnException.class, () -> rules.begin("nobody"));
        Evaluation failed = complete(rules.begin("boss_kill").set("born", 1).set("zone", "crypt"));
        Safety.thrown(CairnException.class, () -> failed.set("level", 101));
        Evaluation other = CompletableFuture.supplyAsync(() -> complete(begin(rules, 2).set("level", 60))).join();
        Safety.thrown(CairnException.class, () -> rules.begin("nobody"));
        Safety.thrown(CairnException.class, () -> other.set("level", 101));
        Safety.thrown(CairnException.class, () -> rollsCheese(failed));
        Safety.equal(true, rollsCheese(other.seed(9)));
        Safety.equal(false, rollsCheese(failed.set("level", 3)));
        Safety.equal(9L, other.decide(List.of()).seed());
    }

    private static void setDecimal(Rules rules) {
        Evaluation evaluation = complete(begin(rules, 1));
        String message = Safety.thrown(CairnException.class, () -> evaluation.set("share", 1)).getMessage();
        Safety.equal(true, message.contains("setDecimal"));
        Safety.thrown(CairnException.class, () -> evaluation.setDecimal("share", new BigDecimal("0.0000001")));
        Safety.equal(4_750_000L, paid(evaluation, "share"));
        Safety.equal(2_375_000L, paid(evaluation.set("share", "0.5"), "share"));
    }

    private static void work(Rules rules, long caller) {
        Evaluation evaluation = begin(rules, caller);
        Thread.yield();
        Safety.equal(caller, paid(complete(evaluation), "born"));
        Safety.equal(Cases.Schema.HASH, rules.live().schema());
    }

    /** Collects garbage and updates, and counts the versions that are still held. */
    private static int held(Rules rules) {
        System.gc();
        rules.update();
        try {
            var workspaces = Rules.class.getDeclaredField("workspaces");
            workspaces.setAccessible(true);
            return ((List<?>) workspaces.get(rules)).size();
        } catch (ReflectiveOperationException error) {
            throw new AssertionError(error);
        }
    }

    /** Runs an action while two platform threads and two virtual ones repeat their work. */
    private static void beside(LongConsumer work, Runnable action) {
        var stop = new AtomicBoolean();
        var workers = new ArrayList<CompletableFuture<Void>>();
        for (int caller : List.of(1, 2, 3, 4)) {
            var busy = new CompletableFuture<Void>();
            Thread.Builder thread = caller > 2 ? Thread.ofVirtual() : Thread.ofPlatform().daemon();
            workers.add(CompletableFuture.runAsync(() -> {
                for (int round = 0; !stop.get(); round++) {
                    work.accept(caller);
                    if (round == 50) {
                        busy.complete(null);
                    }
                }
            }, thread::start));
            CompletableFuture.anyOf(busy, workers.getLast()).join();
        }
        action.run();
        stop.set(true);
        workers.forEach(CompletableFuture::join);
    }

    private static void changeVersion(Rules rules) {
        Evaluation earlier = complete(begin(rules, 5));
        try (Rules pin = rules.pinned()) {
            beside(caller -> work(caller == 1 ? pin : rules, caller), () -> {
                Instant deadline = Instant.now().plusSeconds(60);
                while (!rules.update() && Instant.now().isBefore(deadline)) {
                    Thread.yield();
                }
            });
            Safety.equal(4_750_000L, paid(complete(begin(pin, 6)), "share"));
        }
        Safety.equal(1_500_000L, paid(complete(begin(rules, 7)), "share"));
        Safety.equal(2, held(rules));
        Safety.equal(4_750_000L, paid(earlier, "share"));
    }

    static String share(Rules rules) {
        catchErrors(rules);
        setDecimal(rules);
        changeVersion(rules);
        Safety.equal(1, held(rules));
        return "shared";
    }

    static void closeAtExit(Rules rules) {
        List<Runnable> closes = List.of(rules::close, rules.pinned()::close, rules.pin()::close,
                EventPublisher.open()::close, EventConsumer.open("exiting")::close);
        Evaluation unfinished = begin(rules, 5);
        LongConsumer work = caller -> {
            try {
                work(rules, caller);
            } catch (IllegalStateException _) {
                Thread.yield();
            }
        };
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            beside(work, () -> closes.forEach(Runnable::run));
            Safety.thrown(IllegalStateException.class, () -> rules.begin("login"));
            Safety.thrown(IllegalStateException.class, unfinished::decide);
            System.out.println("closed");
        }));
    }
}
