import static java.nio.charset.StandardCharsets.UTF_8;

import cairn.game.CairnException;
import cairn.game.Cell;
import cairn.game.Content;
import cairn.game.Row;
import cairn.game.Table;
import cairn.generated.Earlier;
import java.net.URLDecoder;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.StringJoiner;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Answers the shared cases about content, with the types generated from the earlier rule set. */
final class ContentDriver {
    private static String quoted(byte[] bytes) {
        var text = new StringJoiner("", "'", "'");
        for (byte one : bytes) {
            text.add((one > 0 && Character.isLetterOrDigit(one) ? "%c" : "%%%02X").formatted(one));
        }
        return text.toString();
    }

    static String show(Object value) {
        return switch (value) {
            case Optional<?> optional -> optional.map(ContentDriver::show).orElse("-");
            case OptionalLong number -> number.isPresent() ? show(number.getAsLong()) : "-";
            case Earlier.Rarity rarity -> show(rarity.text());
            case String text -> quoted(text.getBytes(UTF_8));
            case List<?> list -> list.stream().map(ContentDriver::show).collect(Collectors.joining(",", "[", "]"));
            case Cell cell -> switch (cell.kind()) {
                case EMPTY -> "-";
                case LIST -> show(cell.items());
                case TEXT, ENUM -> show(cell.text());
                default -> cell.toString();
            };
            default -> value.toString();
        };
    }

    private static String cells(Object... cells) {
        return Stream.of(cells).map(ContentDriver::show).collect(Collectors.joining(" "));
    }

    private static String typed(Content content, String what, String key) {
        var params = new Earlier.ContentParams(content);
        return switch (what) {
            case "weapons" -> new Earlier.WeaponsTable(content).row(key)
                    .map(row -> cells(
                            row.steps(), row.rarity(), row.id(), row.tiers(), row.melee(), row.crit(), row.name(),
                            row.damage(), row.upgrade(), row.serial(), row.tags(), row.slots(), row.reforged()))
                    .orElse("none");
            case "levels" -> new Earlier.LevelsTable(content).row(Long.parseLong(key))
                    .map(row -> cells(row.gems(), row.coins(), row.level())).orElse("none");
            case "stats" -> new Earlier.StatsTable(content).row(Earlier.Rarity.RARE, key, -3, true)
                    .map(row -> show(row.hp())).orElse("none");
            case "waves" -> new Earlier.WavesTable(content).row(Long.parseLong(key))
                    .map(row -> show(row.foes())).orElse("none");
            case "swapped" -> show(new Earlier.SwappedTable(content));
            case "homes" -> show(new Earlier.HomesTable(content));
            case "renamed" -> show(new Earlier.RenamedTable(content));
            case "retyped" -> show(new Earlier.RetypedTable(content));
            case "rekeyed" -> show(new Earlier.RekeyedTable(content));
            case "loosened" -> show(new Earlier.LoosenedTable(content));
            case "class" -> show(new Earlier.ClassTable(content));
            case "motd" -> show(params.motd());
            case "rewards" -> show(params.rewards());
            case "tiers" -> show(params.tiers());
            case "tips" -> show(params.tips());
            default -> show(params.version());
        };
    }

    static String answer(Content content, String kind, String what, Map<String, String> words) {
        String key = URLDecoder.decode(String.join("", words.values()), UTF_8);
        return switch (kind) {
            case "value" -> show(content.param(what));
            case "file" -> quoted(content.file(what));
            case "files" -> show(content.paths());
            case "keys" -> show(content.table(what).rows(row -> row.cell(content.table(what).keyColumn())));
            case "row" -> {
                Table table = content.table(what);
                Optional<Row> found = words.containsKey("int") ? table.row(Long.parseLong(key)) : table.row(key);
                yield found.map(row -> table.columns().stream()
                        .map(column -> column.name() + "=" + show(row.cell(column.name())))
                        .collect(Collectors.joining(" "))).orElse("none");
            }
            default -> {
                try {
                    yield typed(content, what, key);
                } catch (CairnException error) {
                    yield "refused" + error.getMessage().replaceAll("[^`]*`([^`]*)`[^`]*", " $1");
                }
            }
        };
    }
}
