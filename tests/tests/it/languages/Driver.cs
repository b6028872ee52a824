// Answers the shared cases with Cairn.cs and the types that `cairn codegen` wrote.
using System;
using System.Collections.Generic;
using System.Linq;
using Cairn;
using Cairn.Generated.Cases;

public static class Driver
{
    private static string Plain(Value value)
    {
        if (value.Kind == Kind.Bool) return value.Raw != 0 ? "true" : "false";
        return value.Kind == Kind.Enum || value.Kind == Kind.Symbol ? value.Text : value.Raw.ToString();
    }

    private static string Fallen(IEnumerable<Drop> drops)
    {
        return string.Join(",", drops.Select(drop => drop.Item + "*" + drop.Count));
    }

    private static string Missed(IList<Miss> misses)
    {
        string all = string.Concat(misses.Select(one => " " + one.Table + "." + one.Entry + "=" + one.Count));
        return all == "" ? "" : " ; pity" + all;
    }

    private static string Decided(Answer answer, IList<Miss> misses)
    {
        string all = "fired=" + string.Join(",", answer.Fired);
        if (answer.Off.Count > 0) all += " off=" + string.Join(",", answer.Off);
        foreach (Outcome outcome in answer.Outcomes)
        {
            all += " ; " + outcome.Rule + " " + outcome.Label + (outcome.Broadcast ? " cluster" : " caller");
            if (outcome.Drops.Count > 0) all += " loot=" + Fallen(outcome.Drops);
            foreach (Value value in outcome.Values) all += " " + value.Name + "=" + Plain(value);
            // The generated type of the label takes the outcome as it is.
            if (outcome.Label == CreditOutcome.Label && CreditOutcome.TryDecode(outcome.Raw).Coins != outcome.Raw["coins"])
            {
                return "the generated type has other values";
            }
        }
        return all + Missed(misses);
    }

    private static string Boss(Rules rules, IDictionary<string, string> words, IList<Miss> misses)
    {
        var context = new BossKillContext();
        context.Seed(ulong.Parse(words["seed"]));
        context.Player(ulong.Parse(words["player"]));
        bool fits = context.NowMs(long.Parse(words["now"]));
        if (words.ContainsKey("level")) fits &= context.SetLevel(long.Parse(words["level"]));
        if (words.ContainsKey("zone")) fits &= context.SetZone((Zone)ushort.Parse(words["zone"]));
        if (words.ContainsKey("first")) fits &= context.SetFirst(words["first"] == "1");
        if (words.ContainsKey("took")) fits &= context.SetTook(long.Parse(words["took"]));
        if (words.ContainsKey("share")) fits &= context.SetShare(long.Parse(words["share"]));
        if (words.ContainsKey("born")) fits &= context.SetBorn(long.Parse(words["born"]));
        return fits ? Decided(rules.Eval(context.Bytes(), misses), misses) : "refused";
    }

    private static void Begin(Rules rules, string on, IDictionary<string, string> words)
    {
        rules.Begin(on, long.Parse(words["now"]), ulong.Parse(words["seed"]), ulong.Parse(words["player"]));
        foreach (var word in words)
        {
            if (word.Key.StartsWith("rate.")) rules.Rate(word.Key.Substring(5), uint.Parse(word.Value));
            else if (word.Key.StartsWith("active.")) rules.Active(word.Key.Substring(7), word.Value == "1");
            else if (!new[] { "now", "seed", "player", "count", "on" }.Contains(word.Key)) rules.Set(word.Key, long.Parse(word.Value));
        }
    }

    private static ulong Player(string key)
    {
        string text = Uri.UnescapeDataString(key);
        return Guid.TryParseExact(text, "D", out Guid guid) ? Rules.PlayerId(guid) : Rules.PlayerId(text);
    }

    private static string Targeted(Rules rules, string kind, string what, ulong player, long now)
    {
        if (kind == "param_for")
        {
            Resolved<Value> found = rules.ParamFor(what, player, now);
            var typed = new Params(rules.ParamsFor(Params.TypedNames, player, now).Read);
            if (what == "spawns" && typed.Spawns() != found.Value.Raw) return "the generated type has other parameters";
            return Plain(found.Value) + " variant=" + found.Variant;
        }
        using (Content content = rules.Pin())
        {
            Resolved<ContentCell> found = content.ParamFor(what, player, now);
            return ContentDriver.Show(found.Value) + " variant=" + found.Variant;
        }
    }

    private static string Answer(Rules rules, string kind, string what, IDictionary<string, string> words, IList<Miss> misses)
    {
        if (kind == "tick") return rules.Tick() ? "changed" : "unchanged";
        if (kind == "update") return rules.Update() ? "changed" : "unchanged";
        if (kind == "share") return Contract.Share(rules);
        if (kind == "serve")
        {
            rules.ServeRequests(60000);
            using (RequestScope request = rules.Request()) { request.SetLongLived(); request.Status = 200; }
            using (RequestScope request = rules.Request()) request.Status = 503;
            try { using (rules.Request()) throw new InvalidOperationException(); }
            catch (InvalidOperationException) { }
            using (RequestScope request = rules.Request()) { request.Status = 503; request.Ok = true; }
            return "served";
        }
        if (kind == "idle")
        {
            rules.Idle();
            return "idle";
        }
        if (kind == "signal")
        {
            rules.Signal(false, what);
            return "signalled";
        }
        if (kind == "param")
        {
            var names = new Params(rules.Params(Params.TypedNames).Read);
            if (names.Coins() != rules.Param("coins").Raw) return "the generated type has other parameters";
            try { return Plain(rules.Param(what)); }
            catch (CairnException) { return "none"; }
        }
        if (kind == "player") return Player(words["text"]).ToString();
        if (kind.EndsWith("_for")) return Targeted(rules, kind, what, Player(words["player"]), long.Parse(words["now"]));
        if (kind == "roll")
        {
            uint count = uint.Parse(words["count"]);
            if (words.ContainsKey("on")) Begin(rules, words["on"], words);
            Answer rolled = words.ContainsKey("on")
                ? rules.RollBegun(what, count, misses)
                : rules.Roll(what, count, ulong.Parse(words["seed"]), misses);
            return "loot=" + Fallen(rolled.Drops) + Missed(misses);
        }
        if (kind != "eval")
        {
            using (Content content = rules.Pin()) return ContentDriver.Answer(content, kind, what, words);
        }
        if (what == BossKillContext.TriggerName) return Boss(rules, words, misses);
        Begin(rules, what, words);
        return Decided(rules.Decide(misses), misses);
    }

    public static int Main(string[] arguments)
    {
        ContentDriver.CheckBorrowing(arguments[0], arguments[1]);
        var places = new Dictionary<string, Rules>();
        for (string line = Console.ReadLine(); line != null; line = Console.ReadLine())
        {
            string[] all = line.Split(' ');
            string place = "/";
            var words = new Dictionary<string, string>();
            var misses = new List<Miss>();
            foreach (string[] word in all.Skip(2).Select(word => word.Split('=')))
            {
                string[] name = word[0].Split('.');
                if (word[0] == "at") place = word[1];
                else if (name[0] == "pity") misses.Add(new Miss(name[1], name[2], uint.Parse(word[1])));
                else words[word[0]] = word[1];
            }
            if (!places.TryGetValue(place, out Rules rules))
            {
                string[] scope = place == "host" ? new[] { Rules.Host, Rules.Host } : place.Split('/');
                places[place] = rules = new Rules(arguments[0], arguments[1], scope[0], scope[1]);
                if (rules.SchemaHash != Schema.Hash) return 3;
            }
            if (all[0] == "pin")
            {
                places[all[1]] = rules.Pinned();
                Console.WriteLine("pinned");
                continue;
            }
            if (all[0] == "fail")
            {
                using (rules) return 1;
            }
            if (all[0] == "stop")
            {
                Contract.CloseAtExit(rules);
                return 0;
            }
            string answer;
            try { answer = Answer(rules, all[0], all[1], words, misses); }
            catch (CairnException) { answer = "refused"; }
            Console.WriteLine(answer);
        }
        foreach (Rules rules in places.Values) rules.Finish();
        return 0;
    }
}
