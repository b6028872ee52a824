package cairn.game;

import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.lang.foreign.Arena;
import java.lang.foreign.SymbolLookup;
import java.nio.file.DirectoryStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.zip.CRC32;
import java.util.zip.CheckedInputStream;

/** Loads the native library: the file in the system property {@code cairn.library}, or the one in the jar. */
@SuppressWarnings("restricted")
final class Library {
    private static final String FILE = System.mapLibraryName("cairn");
    private static final String PREFIX = "cairn-game-";

    private Library() {}

    /** The library is never unloaded, because it runs threads of its own. */
    static SymbolLookup load() {
        String named = System.getProperty("cairn.library");
        try {
            return named == null ? loadShared() : SymbolLookup.libraryLookup(Path.of(named), Arena.global());
        } catch (IOException | IllegalArgumentException cause) {
            String hint = named == null
                    ? "java.io.tmpdir must be writable and allow execution, and Linux needs glibc 2.28 or later;"
                            + " or install the library and pass -Dcairn.library=FILE"
                    : "check -Dcairn.library";
            var error = new UnsatisfiedLinkError("cannot load " + FILE + " (" + cause + "): " + hint);
            error.initCause(cause);
            throw error;
        }
    }

    /**
     * Loads each build of the library once per JVM, however often a plugin is reloaded. Class loaders share no
     * static fields, so a system property has the name of the loaded copy.
     */
    private static SymbolLookup loadShared() throws IOException {
        // With the process id, a child JVM that is given these properties ignores this one.
        String property = "cairn.library.loaded." + ProcessHandle.current().pid() + "." + fingerprint();
        synchronized (property.intern()) {
            String loaded = System.getProperty(property);
            if (loaded != null) {
                try {
                    // By name, not by Path: the system finds a loaded library although its file is deleted.
                    return SymbolLookup.libraryLookup(loaded, Arena.global());
                } catch (IllegalArgumentException _) {
                    // A system that does not gets another copy.
                }
            }
            return extract(property);
        }
    }

    private static InputStream resource() {
        // A relative name still resolves after a plugin's build has relocated this package.
        InputStream library = Library.class.getResourceAsStream(platform() + "/native/" + FILE);
        if (library == null) {
            throw new UnsatisfiedLinkError("this Cairn jar has no library for " + platform()
                    + ": use a jar for that platform, or pass -Dcairn.library=FILE");
        }
        return library;
    }

    private static String fingerprint() throws IOException {
        try (var library = new CheckedInputStream(resource(), new CRC32())) {
            long bytes = library.transferTo(OutputStream.nullOutputStream());
            return bytes + "-" + library.getChecksum().getValue();
        }
    }

    private static SymbolLookup extract(String property) throws IOException {
        Path file = Files.createTempFile(PREFIX, FILE);
        try {
            // Files.copy would replace the file, and lose its owner-only permissions.
            try (InputStream library = resource(); OutputStream output = Files.newOutputStream(file)) {
                library.transferTo(output);
            }
            String name = file.toRealPath().toString();
            SymbolLookup lookup = SymbolLookup.libraryLookup(name, Arena.global());
            System.setProperty(property, name);
            return lookup;
        } finally {
            if (!file.toFile().delete()) {
                deleteOldCopies(file.getParent());
            }
        }
    }

    /** Windows cannot delete a loaded library, so a later process does. A recent copy may be about to load. */
    private static void deleteOldCopies(Path directory) throws IOException {
        long limit = System.currentTimeMillis() - Duration.ofMinutes(10).toMillis();
        try (DirectoryStream<Path> copies = Files.newDirectoryStream(directory, PREFIX + "*" + FILE)) {
            for (Path copy : copies) {
                if (copy.toFile().lastModified() < limit) {
                    copy.toFile().delete();
                }
            }
        }
    }

    private static String platform() {
        String system = switch (System.getProperty("os.name")) {
            case "Linux" -> "linux";
            case "Mac OS X" -> "osx";
            case String other -> other.startsWith("Windows") ? "win" : other;
        };
        return system + "-" + switch (System.getProperty("os.arch")) {
            case "amd64", "x86_64" -> "x64";
            case "aarch64" -> "arm64";
            case String other -> other;
        };
    }
}
