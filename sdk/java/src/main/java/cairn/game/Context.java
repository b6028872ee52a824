package cairn.game;

import static java.lang.foreign.ValueLayout.JAVA_BYTE;

import java.lang.foreign.MemorySegment;

/**
 * The input of an evaluation. {@code cairn codegen --lang java} generates a subclass for each trigger. A context
 * can be changed and evaluated again, by one thread at a time.
 */
public abstract class Context {
    private final long[] words;
    private final String[] fields;
    private long fieldsSet;

    /** Creates a zeroed context of this size, for a trigger with these fields. */
    protected Context(int bytes, String... fields) {
        this.words = new long[bytes / Long.BYTES];
        this.fields = fields.clone();
    }

    /** Writes the word at a byte offset. */
    protected final void put(int offset, long value) {
        words[offset / Long.BYTES] = value;
    }

    /** Writes a word, and marks the field with this index as set. */
    protected final void putField(int index, int offset, long value) {
        put(offset, value);
        fieldsSet |= 1L << index;
    }

    /** Sets bits of the byte at an offset. */
    protected final void putBits(int offset, long bits) {
        words[offset / Long.BYTES] |= bits << (offset % Long.BYTES * Byte.SIZE);
    }

    /** Returns the value, or throws {@link CairnException} if it is out of range. */
    protected static long checked(String name, long value, long min, long max) {
        if (value < min || value > max) {
            throw CairnException.refused("`" + name + "` is " + value + ", expected " + min + " to " + max);
        }
        return value;
    }

    /** Returns the encoded context, or throws {@link CairnException} if a field is not set. */
    public final byte[] bytes() {
        int missing = Long.numberOfTrailingZeros(~fieldsSet);
        if (missing < fields.length) {
            throw CairnException.refused("the field `" + fields[missing] + "` is not set");
        }
        return MemorySegment.ofArray(words).toArray(JAVA_BYTE);
    }
}
