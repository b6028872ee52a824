package cairn.game;

import java.io.IOException;
import java.io.InputStream;
import java.lang.foreign.Arena;
import java.lang.foreign.SymbolLookup;
import java.nio.file.DirectoryStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;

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
            return named == null ? extract() : SymbolLookup.libraryLookup(Path.of(named), Arena.global());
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

    private static SymbolLookup extract() throws IOException {
        // A relative name still resolves after a plugin's build has relocated this package.
        try (InputStream library = Library.class.getResourceAsStream(platform() + "/native/" + FILE)) {
            if (library == null) {
                throw new UnsatisfiedLinkError("this Cairn jar has no library for " + platform()
                        + ": use a jar for that platform, or pass -Dcairn.library=FILE");
            }
            Path file = Files.createTempFile(PREFIX, FILE);
            try {
                // Files.copy would replace the file, and lose its owner-only permissions.
                try (var output = Files.newOutputStream(file)) {
                    library.transferTo(output);
                }
                return SymbolLookup.libraryLookup(file, Arena.global());
            } finally {
                if (!file.toFile().delete()) {
                    deleteOldCopies(file.getParent());
                }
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
