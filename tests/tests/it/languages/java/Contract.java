import cairn.game.CairnException;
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
    private static Rules begin(Rules rules, long caller) {
        return rules.begin("boss_kill", 1, 1, 1).set("born", caller).set("level", 10).set("zone", "crypt");
    }

    private static void decide(Rules rules, long caller) {
        rules.set("first", false);
        rules.set("took", 0);
        rules.set("share", 0);
        Safety.equal(caller, rules.decide().outcomes().getFirst().raw("born").getAsLong());
    }

    private static void elsewhere(Runnable work) {
        CompletableFuture.runAsync(work, Thread.ofPlatform()::start).join();
    }

    private static void oneCaller(Rules rules) {
        Safety.thrown(CairnException.class, rules::decide);
        begin(rules, 1);
        Safety.thrown(CairnException.class, () -> rules.set("level", 101));
        elsewhere(() -> decide(rules, 1));
        decide(rules.set("born", 2), 2);
        elsewhere(() -> begin(rules, 3));
        decide(rules, 3);
        Safety.thrown(CairnException.class, () -> rules.begin("nobody", 1, 1, 1));
        Safety.thrown(CairnException.class, rules::decide);
    }

    private static void interleave(Rules rules) {
        // A thread's own open evaluation wins over later ones of other threads, also if a call on those has failed.
        begin(rules, 1);
        Rules[] next = new Rules[1];
        elsewhere(() -> next[0] = begin(rules, 2));
        Safety.thrown(CairnException.class, () -> next[0].set("level", 101));
        elsewhere(() -> decide(begin(rules, 9), 9));
        decide(rules, 1);
        decide(next[0], 2);

        Rules first = begin(rules, 3);
        Rules second = begin(rules, 4);
        elsewhere(() -> Safety.thrown(CairnException.class, () -> rules.set("first", false)));
        elsewhere(() -> decide(first, 3));
        decide(second, 4);
        decide(first, 3);
    }

    /** Only a caller of level 50 or more can get cheese. */
    private static boolean rollsCheese(Rules rules) {
        var drops = rules.rollBegun("cellar", 100, List.of()).drops();
        return drops.stream().anyMatch(drop -> drop.item().equals("cheese"));
    }

    private static void decideElsewhere(Rules rules, long level) {
        elsewhere(() -> decide(begin(rules, level).set("level", level), level));
    }

    /** One thread decides, and another rolls. */
    private static void rollAfterError(Rules rules) {
        elsewhere(() -> Safety.thrown(CairnException.class, () -> begin(rules, 1).set("level", 101)));
        for (long level : List.of(10, 60, 10, 60)) {
            decideElsewhere(rules, level);
            elsewhere(() -> {
                Safety.equal(level == 60, rollsCheese(rules));
                // The owner of the failed evaluation may be correcting it.
                Safety.thrown(CairnException.class, level == 10 ? () -> rules.set("level", 100) : rules::decide);
                Safety.equal(level == 60, rollsCheese(rules));
            });
        }
        // A thread that has rolled one evaluation must not get the next.
        rollsCheese(rules);
        decideElsewhere(rules, 10);
        Safety.thrown(CairnException.class, () -> rollsCheese(rules));
    }

    /** The owner of a corrected evaluation may still roll it. */
    private static void rollAfterCorrection(Rules rules) {
        elsewhere(() -> {
            Safety.thrown(CairnException.class, () -> begin(rules, 1).set("level", 101));
            rules.set("level", 3);
        });
        decideElsewhere(rules, 60);
        decideElsewhere(rules, 60);
        Safety.thrown(CairnException.class, () -> rollsCheese(rules));
    }

    private static long sharePaid(Rules view) {
        return view.decide().outcomes().getFirst().raw("share").getAsLong();
    }

    private static void setDecimal(Rules rules) {
        Rules view = begin(rules, 1).set("first", false).set("took", 0);
        Safety.equal(sharePaid(view.set("share", 1_000_000)), sharePaid(view.setDecimal("share", BigDecimal.ONE)));
        Safety.thrown(CairnException.class, () -> view.setDecimal("share", new BigDecimal("0.0000001")));
    }

    private static void work(Rules rules, long caller) {
        begin(rules, caller);
        Thread.yield();
        decide(rules, caller);
        Safety.equal(Cases.Schema.HASH, rules.live().schema());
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

    static String share(Rules rules) {
        oneCaller(rules);
        interleave(rules);
        setDecimal(rules);
        try (Rules fresh = rules.pinned()) {
            rollAfterError(fresh);
        }
        try (Rules fresh = rules.pinned()) {
            rollAfterCorrection(fresh);
        }
        try (Rules fresh = rules.pinned()) {
            // This may be a second decision or a hand-over.
            decide(begin(fresh, 1), 1);
            elsewhere(() -> begin(fresh, 2));
            Safety.thrown(CairnException.class, () -> decide(fresh, 1));
        }
        try (Rules fresh = rules.pinned()) {
            // The owner of the first, which one thread has begun among others, must not get the answer of the last.
            Rules slow = begin(fresh, 1);
            decide(begin(fresh, 2), 2);
            decide(begin(fresh, 3), 3);
            elsewhere(() -> Safety.thrown(CairnException.class, fresh::decide));
            decide(slow, 1);
        }
        try (Rules pin = rules.pinned()) {
            begin(rules, 5);
            begin(pin, 6);
            beside(caller -> work(caller == 1 ? pin : rules, caller), () -> {
                Instant deadline = Instant.now().plusSeconds(60);
                while (!rules.update() && Instant.now().isBefore(deadline)) {
                    Thread.yield();
                }
            });
            decide(rules, 5);
            decide(pin, 6);
        }
        return "shared";
    }

    static void closeAtExit(Rules rules) {
        List<Runnable> closes = List.of(rules::close, rules.pinned()::close, rules.pin()::close,
                EventPublisher.open()::close, EventConsumer.open("exiting")::close);
        LongConsumer work = caller -> {
            try {
                work(rules, caller);
            } catch (IllegalStateException _) {
                Thread.yield();
            }
        };
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            beside(work, () -> closes.forEach(Runnable::run));
            Safety.thrown(IllegalStateException.class, rules::decide);
            System.out.println("closed");
        }));
    }
}
