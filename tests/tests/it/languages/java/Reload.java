import cairn.game.EventPublisher;
import cairn.game.Rules;
import java.io.File;
import java.io.IOException;
import java.lang.ref.WeakReference;
import java.net.URL;
import java.net.URLClassLoader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.util.ArrayList;
import java.util.stream.Stream;

/** Reloading a plugin leaves no library, file, thread or class loader behind. */
final class Reload {
    /** Keeps its handles in static fields, and forgets to close one. */
    static final class Plugin {
        static final Rules RULES = Rules.open(Path.of(System.getenv("CAIRN_GAMES")), "cases/dev");
        static final Rules MATCH = RULES.pinned();

        static {
            Safety.equal(100L, MATCH.param("coins").integer());
            MATCH.close();
            RULES.begin("redeem").rate("presents", 0).decide();
            EventPublisher.open().close();
        }
    }

    private static WeakReference<ClassLoader> load() throws Exception {
        URL[] path = Stream.of(Reload.class, Rules.class)
                .map(type -> type.getProtectionDomain().getCodeSource().getLocation()).toArray(URL[]::new);
        try (var loader = new URLClassLoader(path, ClassLoader.getPlatformClassLoader())) {
            Thread.currentThread().setContextClassLoader(loader);
            Class.forName("Reload$Plugin", true, loader);
            Thread.currentThread().setContextClassLoader(null);
            return new WeakReference<>(loader);
        }
    }

    private static boolean isCairnThread(File task) {
        try {
            return Files.readString(task.toPath().resolve("comm")).startsWith("cairn");
        } catch (IOException _) {
            return false; // It has just ended.
        }
    }

    public static void main(String[] arguments) throws Exception {
        var threads = Thread.getAllStackTraces().keySet();
        var loaders = new ArrayList<WeakReference<ClassLoader>>();
        for (int count = 0; count < 3; count++) {
            loaders.add(load());
            Safety.equal(threads, Thread.getAllStackTraces().keySet());
        }
        var mappings = Files.readAllLines(Path.of("/proc/self/maps")).stream();
        var libraries = mappings.filter(line -> line.contains("libcairn")).map(line -> line.split("/", 2)[1]);
        Safety.equal(1L, libraries.distinct().count());
        Safety.equal(0, new File(System.getProperty("java.io.tmpdir")).list().length);

        Instant deadline = Instant.now().plusSeconds(60);
        while (!loaders.stream().allMatch(loader -> loader.refersTo(null))
                || Stream.of(new File("/proc/self/task").listFiles()).anyMatch(Reload::isCairnThread)) {
            if (Instant.now().isAfter(deadline)) {
                throw new AssertionError("a class loader or a native thread is left");
            }
            System.gc();
            Thread.sleep(100);
        }
    }
}
