// Answers the shared cases with Cairn.cs and the types that `cairn codegen` wrote.
using System;
using System.Collections.Generic;
using System.Linq;
using System.Text.RegularExpressions;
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
        string all = string.Concat((misses ?? new Miss[0]).Select(one => " " + one.Table + "." + one.Entry + "=" + one.Count));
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

    private static ulong? Number(IDictionary<string, string> words, string name)
    {
        return words.TryGetValue(name, out string word) ? ulong.Parse(word) : (ulong?)null;
    }

    // Null if a field is out of range or not set.
    private static byte[] Generated(string on, IDictionary<string, string> words, ulong? seed)
    {
        bool fits = true;
        Action<string, Func<long, bool>> set = (name, setter) => fits &= !words.ContainsKey(name) || setter(long.Parse(words[name]));
        Action<Action<ulong>, ulong?> pass = (setter, value) => { if (value != null) setter(value.Value); };
        Action<string, Action<bool>> active = (name, setter) => pass(value => setter(value == 1), Number(words, "active." + name));
        Action<Action<ulong>, Action<ulong>, Func<long, bool>> head = (setSeed, setPlayer, setNow) =>
        {
            pass(setSeed, seed);
            pass(setPlayer, Number(words, "player"));
            set("now", setNow);
        };
        if (on == RedeemContext.TriggerName)
        {
            var redeem = new RedeemContext();
            head(redeem.Seed, redeem.Player, redeem.NowMs);
            pass(redeem.RatePresents, Number(words, "rate.presents"));
            return fits ? redeem.Bytes() : null;
        }
        if (on == LoginContext.TriggerName)
        {
            var login = new LoginContext();
            head(login.Seed, login.Player, login.NowMs);
            pass(login.RateLogins, Number(words, "rate.logins"));
            active("bell", login.ActiveBell);
            active("night_hunt", login.ActiveNightHunt);
            return fits ? login.Bytes() : null;
        }
        var boss = new BossKillContext();
        head(boss.Seed, boss.Player, boss.NowMs);
        set("level", boss.SetLevel);
        set("zone", raw => boss.SetZone((Zone)raw));
        set("first", raw => boss.SetFirst(raw == 1));
        set("took", boss.SetTook);
        set("share", boss.SetShare);
        set("born", boss.SetBorn);
        return fits ? boss.Bytes() : null;
    }

    private static Evaluation Begin(Rules rules, string on, IDictionary<string, string> words, ulong? seed)
    {
        long nowMs = words.TryGetValue("now", out string now) ? long.Parse(now) : 0;
        Evaluation evaluation = rules.Begin(on, nowMs, seed, Number(words, "player"));
        foreach (var word in words)
        {
            if (word.Key.StartsWith("rate.")) evaluation.Rate(word.Key.Substring(5), uint.Parse(word.Value));
            else if (word.Key.StartsWith("active.")) evaluation.Active(word.Key.Substring(7), word.Value == "1");
            else if (word.Key == "share") evaluation.SetDecimal(word.Key, long.Parse(word.Value) / 1000000m);
            else if (!new[] { "now", "seed", "player", "count", "on", "pity" }.Contains(word.Key)) evaluation.Set(word.Key, long.Parse(word.Value));
        }
        return evaluation;
    }

    // Answers an evaluation or a roll, also one that omits inputs.
    private static string Ask(IDictionary<string, string> words, IList<Miss> misses, Func<Answer, IList<Miss>, string> show, Func<ulong?, IList<Miss>, Answer> call)
    {
        Func<ulong?, Tuple<ulong, string>> run = seed =>
        {
            List<Miss> copy = words.ContainsKey("pity") ? null : misses.ToList();
            Answer answer = call(seed, copy);
            return Tuple.Create(answer.Seed, show(answer, copy));
        };
        try
        {
            ulong? given = Number(words, "seed");
            Tuple<ulong, string> first = run(given);
            if (given != null) return first.Item1 == given ? first.Item2 : "another seed";
            return run(null).Item1 != first.Item1 && run(first.Item1).Equals(first) ? "fresh" : "not fresh";
        }
        catch (CairnException error)
        {
            Match omitted = Regex.Match(error.Message, "needs (?:the counter )?`([^`]+)`");
            return omitted.Success ? "omitted " + omitted.Groups[1].Value : "refused";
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
            return Ask(words, misses, (rolled, pity) => "loot=" + Fallen(rolled.Drops) + Missed(pity), (seed, pity) => words.ContainsKey("on")
                ? Begin(rules, words["on"], words, seed).RollBegun(what, count, pity)
                : rules.Roll(what, count, seed, pity));
        }
        if (kind != "eval")
        {
            using (Content content = rules.Pin()) return ContentDriver.Answer(content, kind, what, words);
        }
        string byName = Ask(words, misses, Decided, (seed, pity) => Begin(rules, what, words, seed).Decide(pity));
        if (!new[] { BossKillContext.TriggerName, LoginContext.TriggerName, RedeemContext.TriggerName }.Contains(what)) return byName;
        // Generated code has no setter for the unknown names that these asks may have.
        if (byName == "refused" && what != BossKillContext.TriggerName) return byName;
        string generated = Ask(words, misses, Decided, (seed, pity) => rules.Eval(Generated(what, words, seed), pity));
        return generated == byName ? byName : "generated code answers " + generated;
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
                else if (word[0].StartsWith("pity.")) misses.Add(new Miss(name[1], name[2], uint.Parse(word[1])));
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
