// The requests of contract.rs. Each caller passes its own number as the field `born`, which the rules return.
using System;
using System.Collections.Generic;
using System.Linq;
using System.Threading;
using System.Threading.Tasks;
using Cairn;
using Cairn.Generated.Cases;

public static class Contract
{
    private static Rules Begin(Rules rules, long caller)
    {
        return rules.Begin("boss_kill", 1, 1, 1).Set("born", caller).Set("level", 10).Set("zone", "crypt");
    }

    private static void Decide(Rules rules, long caller)
    {
        rules.Set("first", 0);
        rules.Set("took", 0);
        rules.Set("share", 0);
        Check(rules.Decide(), caller);
    }

    private static void Check(Answer answer, long caller)
    {
        long owner = answer.Outcomes[0].Raw["born"];
        if (owner != caller) throw new Exception("caller " + caller + " got the answer of " + owner);
    }

    private static void Throws<T>(Action call) where T : Exception
    {
        try { call(); }
        catch (T) { return; }
        throw new Exception("expected " + typeof(T));
    }

    // A new thread that inherits nothing from this one.
    private static Task Start(Action work)
    {
        using (ExecutionContext.SuppressFlow()) return Task.Factory.StartNew(work, TaskCreationOptions.LongRunning);
    }

    private static void OneCaller(Rules rules)
    {
        Throws<CairnException>(() => rules.Decide());
        Begin(rules, 1);
        Throws<CairnException>(() => rules.Set("level", 101));
        Start(() => Decide(rules, 1)).Wait();
        Check(rules.Set("born", 2).Decide(), 2);
        Start(() => Begin(rules, 3)).Wait();
        Decide(rules, 3);
        Check(rules.Decide(), 3);
        Throws<CairnException>(() => rules.Begin("nobody", 1, 1, 1));
        Throws<CairnException>(() => rules.Decide());
    }

    private static async Task Evaluate(Rules rules, long caller, Task resume)
    {
        Begin(rules, caller);
        await resume;
        await Task.Yield();
        Decide(rules, caller);
        await Task.Yield();
        Check(rules.Decide(), caller);
    }

    private static void Interleave(Rules rules)
    {
        var resume = new TaskCompletionSource<bool>();
        Task[] tasks = Enumerable.Range(1, 8).Select(caller => Evaluate(rules, caller, resume.Task)).ToArray();
        resume.SetResult(true);
        Task.WaitAll(tasks);

        Rules first = Begin(rules, 1), second = Begin(rules, 2);
        Start(() => Throws<CairnException>(() => rules.Set("first", 0))).Wait();
        Start(() => Decide(first, 1)).Wait();
        Decide(second, 2);
    }

    private static async Task BeginLater(Rules rules, long caller)
    {
        await Task.Yield();
        Begin(rules, caller);
    }

    // One caller abandons an evaluation, and begins the next in an async method.
    private static void Abandon(Rules rules)
    {
        Rules first = Begin(rules, 1);
        BeginLater(rules, 2).Wait();
        Start(() => Decide(Begin(rules, 9), 9)).Wait();
        Throws<CairnException>(() => rules.Set("first", 0));
        Decide(first, 1);
    }

    // Only a caller of level 50 or more can get cheese.
    private static bool RollsCheese(Rules rules)
    {
        return rules.RollBegun("cellar", 100).Drops.Any(drop => drop.Item == "cheese");
    }

    private static async Task DecideLater(Rules rules, long level)
    {
        await Task.Yield();
        Decide(Begin(rules, level).Set("level", level), level);
    }

    // An async method decides, and its caller rolls.
    private static void RollAfterError(Rules rules)
    {
        Throws<CairnException>(() => DecideLater(rules, 101).GetAwaiter().GetResult());
        foreach (long level in new[] { 10, 60, 10, 60 })
        {
            DecideLater(rules, level).Wait();
            if (RollsCheese(rules) != (level == 60)) throw new Exception("level " + level + " got another's loot");
            // The owner of the failed evaluation may be correcting it.
            if (level == 10) Throws<CairnException>(() => rules.Set("level", 100));
            else Throws<CairnException>(() => rules.Decide());
        }
    }

    // The owner of a corrected evaluation may still roll it.
    private static void RollAfterCorrection(Rules rules)
    {
        Start(() =>
        {
            Throws<CairnException>(() => Begin(rules, 1).Set("level", 101));
            rules.Set("level", 3);
        }).Wait();
        DecideLater(rules, 60).Wait();
        DecideLater(rules, 60).Wait();
        Throws<CairnException>(() => RollsCheese(rules));
    }

    // A caller keeps the evaluation that it has dropped, once the async method has decided its own.
    private static void RollAfterDrop(Rules rules)
    {
        Begin(rules, 1).Set("first", 0).Set("took", 0).Set("share", 0);
        DecideLater(rules, 60).Wait();
        if (RollsCheese(rules)) throw new Exception("the roll is not that of the dropped evaluation");
    }

    private static void SetDecimal(Rules rules)
    {
        Rules view = Begin(rules, 1).Set("first", 0).Set("took", 0);
        Func<Rules, long> share = begun => begun.Decide().Outcomes[0].Raw["share"];
        if (share(view.SetDecimal("share", 1)) != share(view.Set("share", 1000000))) throw new Exception("1 is not 1.0");
        Throws<CairnException>(() => view.SetDecimal("share", 0.0000001m));
    }

    private static void Work(Rules rules, long caller)
    {
        Begin(rules, caller);
        Decide(rules, caller);
        var context = new BossKillContext();
        context.SetBorn(caller);
        context.SetLevel(10);
        context.SetZone(Zone.Crypt);
        context.SetFirst(false);
        context.SetTook(0);
        context.SetShare(0);
        Check(rules.Eval(context.Bytes()), caller);
        if (rules.SchemaHash != Schema.Hash || rules.Param("open").Raw != 1) throw new Exception("a wrong read");
    }

    // Runs an action while four threads repeat their work.
    private static void Beside(Action<long> work, Action action)
    {
        var stop = new ManualResetEventSlim();
        var workers = new List<Task>();
        foreach (int caller in Enumerable.Range(1, 4))
        {
            var busy = new TaskCompletionSource<bool>();
            workers.Add(Start(() =>
            {
                for (int round = 0; !stop.IsSet; round++)
                {
                    work(caller);
                    if (round == 100) busy.SetResult(true);
                }
            }));
            Task.WaitAny(busy.Task, workers.Last());
        }
        action();
        stop.Set();
        Task.WaitAll(workers.ToArray());
    }

    public static string Share(Rules rules)
    {
        OneCaller(rules);
        Interleave(rules);
        SetDecimal(rules);
        using (Rules fresh = rules.Pinned()) Abandon(fresh);
        using (Rules fresh = rules.Pinned()) RollAfterError(fresh);
        using (Rules fresh = rules.Pinned()) RollAfterCorrection(fresh);
        using (Rules fresh = rules.Pinned()) RollAfterDrop(fresh);
        using (Rules fresh = rules.Pinned())
        {
            // A caller's own open evaluation wins over that of another thread.
            Begin(fresh, 1);
            Start(() => Begin(fresh, 2)).Wait();
            Decide(fresh, 1);
        }
        using (Rules fresh = rules.Pinned())
        {
            // The owner of the first must not get the answer of the last.
            BeginLater(fresh, 1).Wait();
            Start(() => Decide(Begin(fresh, 2), 2)).Wait();
            Start(() => Decide(Begin(fresh, 3), 3)).Wait();
            Throws<CairnException>(() => fresh.Decide());
        }
        using (Rules fresh = rules.Pinned())
        {
            // This may be a second decision or a hand-over.
            Decide(Begin(fresh, 1), 1);
            Start(() => Begin(fresh, 2)).Wait();
            Throws<CairnException>(() => Decide(fresh, 1));
        }
        using (Rules pin = rules.Pinned())
        {
            Begin(rules, 5);
            Begin(pin, 6);
            Beside(caller => Work(caller == 1 ? pin : rules, caller), () => SpinWait.SpinUntil(rules.Update, 60000));
            Decide(rules, 5);
            Decide(pin, 6);
        }
        return "shared";
    }

    public static void CloseAtExit(Rules rules)
    {
        var publisher = new EventPublisher();
        IDisposable[] handles = { rules, rules.Pinned(), rules.Pin(), publisher, new EventConsumer("exiting") };
        Action<long> work = caller =>
        {
            try { Work(rules, caller); }
            catch (ObjectDisposedException) { Thread.Yield(); }
        };
        AppDomain.CurrentDomain.ProcessExit += (sender, arguments) =>
        {
            Beside(work, () => Array.ForEach(handles, handle => handle.Dispose()));
            Throws<ObjectDisposedException>(() => rules.Decide());
            Throws<ObjectDisposedException>(() => publisher.Publish("late"));
            Console.WriteLine("closed");
        };
    }
}
