// Answers the shared cases about content, with Cairn.cs and the types generated from the earlier rule set.
using System;
using System.Collections;
using System.Collections.Generic;
using System.Linq;
using System.Text;
using Cairn;
using Cairn.Generated.Earlier;

public static class ContentDriver
{
    private static string Quoted(byte[] bytes)
    {
        return "'" + string.Concat(bytes.Select(one => one < 128 && char.IsLetterOrDigit((char)one) ? "" + (char)one : "%" + one.ToString("X2"))) + "'";
    }

    public static string Show(object value)
    {
        if (value == null) return "-";
        if (value is bool) return (bool)value ? "true" : "false";
        if (value is Rarity) return Show(RarityNames.All[(int)(Rarity)value]);
        if (value is string) return Quoted(Encoding.UTF8.GetBytes((string)value));
        if (value is ContentBytes) return Quoted(((ContentBytes)value).ToArray());
        if (value is IEnumerable) return "[" + string.Join(",", ((IEnumerable)value).Cast<object>().Select(Show)) + "]";
        if (!(value is ContentCell)) return value.ToString();
        var cell = (ContentCell)value;
        if (cell.Kind == CellKind.List) return Show(cell.Items());
        if (cell.Kind == CellKind.Text || cell.Kind == CellKind.Enum) return Show(cell.Text);
        return cell.IsEmpty ? "-" : cell.Kind == CellKind.Bool ? Show(cell.Flag) : Show(cell.Raw);
    }

    private static string Cells(params object[] cells) { return string.Join(" ", cells.Select(Show)); }

    private static string Typed(Content content, string what, string key)
    {
        var parameters = new ContentParams(content);
        switch (what)
        {
            case "weapons":
                WeaponsRow? weapon = new WeaponsTable(content).Row(key);
                if (weapon == null) return "none";
                WeaponsRow row = weapon.Value;
                return Cells(row.Steps, row.Rarity, row.Id, row.Tiers, row.Melee, row.Crit, row.Name, row.Damage, row.Upgrade,
                    row.Serial, row.Tags, row.Slots, row.Reforged);
            case "levels":
                LevelsRow? level = new LevelsTable(content).Row(long.Parse(key));
                return level == null ? "none" : Cells(level.Value.Gems, level.Value.Coins, level.Value.Level);
            case "stats": return new StatsTable(content).Row(Rarity.Rare, key, -3, true)?.Hp.ToString() ?? "none";
            case "waves": return new WavesTable(content).Row(long.Parse(key))?.Foes.ToString() ?? "none";
            case "swapped": return Show(new SwappedTable(content));
            case "homes": return Show(new HomesTable(content));
            case "renamed": return Show(new RenamedTable(content));
            case "retyped": return Show(new RetypedTable(content));
            case "rekeyed": return Show(new RekeyedTable(content));
            case "loosened": return Show(new LoosenedTable(content));
            case "class": return Show(new ClassTable(content));
            case "motd": return Show(parameters.Motd);
            case "rewards": return Show(parameters.Rewards);
            case "tiers": return Show(parameters.Tiers);
            case "tips": return Show(parameters.Tips);
            default: return Show(parameters.Version);
        }
    }

    public static string Answer(Content content, string kind, string what, IDictionary<string, string> words)
    {
        string key = Uri.UnescapeDataString(words.Values.FirstOrDefault() ?? "");
        if (kind == "typed")
        {
            try { return Typed(content, what, key); }
            catch (CairnException error) { return "refused " + string.Join(" ", error.Message.Split('`').Where((_, at) => at % 2 == 1)); }
        }
        if (kind == "value") return Show(content.Param(what));
        if (kind == "file") return Show(content.File(what));
        if (kind == "files") return Show(content.Paths());
        ContentTable table = content.Table(what);
        if (kind == "keys") return Show(Enumerable.Range(0, table.Count).Select(at => table.At(at)[table.KeyColumn]));
        ContentRow? row = words.ContainsKey("int") ? table.Row(long.Parse(key)) : table.Row(key);
        if (row == null) return "none";
        return string.Join(" ", Enumerable.Range(0, table.ColumnCount).Select(at => table.ColumnName(at) + "=" + Show(row.Value[at])));
    }

    private static long Read(WeaponsTable weapons)
    {
        WeaponsRow sword = weapons.Row("sword").Value;
        long sum = weapons.Row(sword.Upgrade.Value).Value.Damage.Value;
        foreach (long step in sword.Steps) sum += step;
        return weapons.Row("axe") == null && sword.Rarity == Rarity.Common && sword.Name.Is("Short sword") ? sum : 0;
    }

    private static void Throws<T>(Func<object> read) where T : Exception
    {
        try { read(); }
        catch (T) { return; }
        throw new Exception("expected " + typeof(T));
    }

    // Content outlives its rules, reading it makes no garbage, and nothing reads it after Dispose.
    public static void CheckBorrowing(string state, string channel)
    {
        Content content;
        using (var rules = new Rules(state, channel)) content = rules.Pin();
        var weapons = new WeaponsTable(content);
        long sum = Read(weapons), before = GC.GetAllocatedBytesForCurrentThread();
        for (int round = 1; round < 100; round++) sum += Read(weapons);
        long garbage = GC.GetAllocatedBytesForCurrentThread() - before;
        if (sum != 50600 || garbage != 0 || before == 0) throw new Exception("read " + sum + " with " + garbage + " bytes of garbage");

        Throws<CairnException>(() => content.Param("motd").Raw);
        Throws<CairnException>(() => content.Table("weapons").Row(1));
        Throws<CairnException>(() => default(ContentRow)[0]);
        WeaponsRow sword = weapons.Row("sword").Value;
        ContentBytes file = content.File("config/server.yaml");
        ContentList<long> steps = sword.Steps;
        Throws<ArgumentOutOfRangeException>(() => file[file.Length]);
        content.Dispose();
        Throws<ObjectDisposedException>(() => weapons.Row("sword"));
        Throws<ObjectDisposedException>(() => sword.Serial);
        Throws<ObjectDisposedException>(() => steps.First());
        Throws<ObjectDisposedException>(() => file.ToString());
    }
}
