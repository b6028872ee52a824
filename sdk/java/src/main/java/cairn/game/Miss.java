package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.Arena;
import java.lang.foreign.MemorySegment;
import java.util.List;

/**
 * A player's pity counter.
 *
 * @param table the loot table
 * @param entry the entry
 * @param count the number of times that the entry did not drop
 */
public record Miss(String table, String entry, int count) {
    static final int BYTES = 40;

    static Miss read(MemorySegment miss) {
        return new Miss(Native.text(miss, 0), Native.text(miss, 16), miss.get(JAVA_INT, 32));
    }

    static MemorySegment write(Arena arena, List<Miss> misses) {
        if (misses.isEmpty()) {
            return MemorySegment.NULL;
        }
        MemorySegment array = arena.allocate((long) BYTES * misses.size(), Long.BYTES);
        long offset = 0;
        for (Miss miss : misses) {
            writeText(array, offset, arena.allocateFrom(miss.table));
            writeText(array, offset + 16, arena.allocateFrom(miss.entry));
            array.set(JAVA_INT, offset + 32, Native.unsigned("a pity counter", miss.count));
            offset += BYTES;
        }
        return array;
    }

    private static void writeText(MemorySegment array, long offset, MemorySegment terminated) {
        array.set(ADDRESS, offset, terminated);
        array.set(JAVA_LONG, offset + 8, terminated.byteSize() - 1);
    }
}
