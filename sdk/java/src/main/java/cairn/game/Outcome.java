package cairn.game;

import static java.lang.foreign.ValueLayout.JAVA_BOOLEAN;

import java.lang.foreign.MemorySegment;
import java.util.List;
import java.util.OptionalLong;

/**
 * An outcome emitted by a rule that fired.
 *
 * @param rule the rule
 * @param label the label after {@code emit} or {@code broadcast}
 * @param broadcast whether the rule uses {@code broadcast}; to reach all servers, the game must publish an event
 * @param values the outcome's values
 * @param drops the outcome's loot
 */
public record Outcome(String rule, String label, boolean broadcast, List<Value> values, List<Drop> drops) {
    static final int BYTES = 72;

    /** Returns the value with this name, or throws {@link CairnException}. */
    public Value value(String name) {
        for (Value value : values) {
            if (value.name().equals(name)) {
                return value;
            }
        }
        List<String> names = values.stream().map(Value::name).toList();
        throw CairnException.refused("the outcome `" + label + "` has no `" + name + "`; its values are " + names);
    }

    /** Returns the raw value with this name. */
    public OptionalLong raw(String name) {
        for (Value value : values) {
            if (value.name().equals(name)) {
                return OptionalLong.of(value.raw());
            }
        }
        return OptionalLong.empty();
    }

    static Outcome read(MemorySegment outcome) {
        return new Outcome(
                Native.text(outcome, 0),
                Native.text(outcome, 16),
                outcome.get(JAVA_BOOLEAN, 32),
                Native.list(outcome, 40, Value.BYTES, Value::read),
                Native.list(outcome, 56, Drop.BYTES, Drop::read));
    }
}
