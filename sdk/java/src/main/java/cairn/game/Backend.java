package cairn.game;

import java.lang.foreign.MemorySegment;

/**
 * The back end that evaluates a version. All back ends give the same results.
 *
 * @param name {@code machine-code}, {@code interpreter} or {@code mixed}
 * @param reason why code that should be compiled is interpreted; otherwise empty
 */
public record Backend(String name, String reason) {
    static final int BYTES = 32;

    static Backend read(MemorySegment backend) {
        return new Backend(Native.text(backend, 0), Native.text(backend, 16));
    }
}
