package cairn.game;

import static java.lang.foreign.ValueLayout.JAVA_INT;

import java.lang.foreign.MemorySegment;

/**
 * An item dropped by a loot table.
 *
 * @param item the game's id for the item
 * @param count the quantity
 */
public record Drop(String item, long count) {
    static final int BYTES = 24;

    static Drop read(MemorySegment drop) {
        return new Drop(Native.text(drop, 0), Integer.toUnsignedLong(drop.get(JAVA_INT, 16)));
    }
}
