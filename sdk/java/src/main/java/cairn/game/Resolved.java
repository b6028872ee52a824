package cairn.game;

/**
 * A parameter's value for one player and time.
 *
 * @param <T> {@link Value}, or {@link Cell} for text and lists
 * @param value the value
 * @param variant the override that supplied the value, or {@code default}
 */
public record Resolved<T>(T value, String variant) {}
