// The requests of contract.rs. Each caller passes its own number as the field `born`, which the rules return.
using System;
using System.Collections.Generic;
using System.Linq;
using System.Reflection;
using System.Threading;
using System.Threading.Tasks;
using Cairn;
using Cairn.Generated.Cases;

public static class Contract
{
    private static Evaluation Begin(Rules rules, long caller)
    {
        return rules.Begin("boss_kill", 1, 1, 1).Set("born", caller).Set("level", 10).Set("zone", "crypt");
    }

    private static Evaluation Complete(Evaluation evaluation)
    {
        return evaluation.Set("first", 0).Set("took", 0).SetDecimal("share", 1);
    }

    private static void Decide(Evaluation evaluation, long caller) { Check(Complete(evaluation).Decide(new List<Miss>()), caller); }

    // The parameter `bonus`, times the field `share`.
    private static long Paid(Evaluation evaluation) { return evaluation.Decide(new List<Miss>()).Outcomes[0].Raw["share"]; }

    private static void Equal(long expected, long actual)
    {
        if (actual != expected) throw new Exception("expected " + expected + ", got " + actual);
    }

    private static void Check(Answer answer, long caller)
    {
        long owner = answer.Outcomes[0].Raw["born"];
        if (owner != caller) throw new Exception("caller " + caller + " got the answer of " + owner);
    }

    private static T Throws<T>(Action call) where T : Exception
    {
        try { call(); }
        catch (T error) { return error; }
        throw new Exception("expected " + typeof(T));
    }

    private static Task Start(Action work) { return Task.Factory.StartNew(work, TaskCreationOptions.LongRunning); }

    private static async Task Evaluate(Rules rules, long caller, Task resume)
    {
        Evaluation evaluation = Begin(rules, caller);
        await resume;
        await Task.Yield();
        Decide(evaluation, caller);
    }

    private static void Interleave(Rules rules)
    {
        var resume = new TaskCompletionSource<bool>();
        Task[] tasks = Enumerable.Range(1, 8).Select(caller => Evaluate(rules, caller, resume.Task)).ToArray();
        resume.SetResult(true);
        Task.WaitAll(tasks);
    }

    // Only a caller of level 50 or more can get cheese.
    private static bool RollsCheese(Evaluation evaluation)
    {
        return evaluation.RollBegun("cellar", 100).Drops.Any(drop => drop.Item == "cheese");
    }

    private static void CatchErrors(Rules rules)
    {
        Throws<CairnException>(() => rules.Begin("nobody"));
        Evaluation failed = Complete(rules.Begin("boss_kill").Set("born", 1).Set("zone", "crypt"));
        Throws<CairnException>(() => failed.Set("level", 101));
        Evaluation other = Complete(Begin(rules, 2).Set("level", 60));
        Throws<CairnException>(() => rules.Begin("nobody"));
        Throws<CairnException>(() => other.Set("level", 101));
        Throws<CairnException>(() => RollsCheese(failed));
        if (!RollsCheese(other) || RollsCheese(failed.Set("level", 3))) throw new Exception("a caller got another's loot");
    }

    private static void SetDecimal(Rules rules)
    {
        Evaluation evaluation = Complete(Begin(rules, 1));
        string message = Throws<CairnException>(() => evaluation.Set("share", 1)).Message;
        if (!message.Contains("SetDecimal")) throw new Exception(message);
        Throws<CairnException>(() => evaluation.SetDecimal("share", 0.0000001m));
        Equal(4750000, Paid(evaluation));
        Equal(2375000, Paid(evaluation.Set("share", "0.5")));
    }

    // Collects garbage and updates, and counts the earlier versions that are still held.
    private static int Retired(Rules rules)
    {
        GC.Collect();
        rules.Update();
        FieldInfo retired = typeof(Rules).GetField("retired", BindingFlags.Instance | BindingFlags.NonPublic);
        return ((System.Collections.ICollection)retired.GetValue(rules)).Count;
    }

    private static void Work(Rules rules, long caller)
    {
        Decide(Begin(rules, caller), caller);
        var context = new BossKillContext();
        context.SetBorn(caller);
        context.SetLevel(10);
        context.SetZone(Zone.Crypt);
        context.SetFirst(false);
        context.SetTook(0);
        context.SetShare(0);
        Check(rules.Eval(context.Bytes(), new List<Miss>()), caller);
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

    private static void ChangeVersion(Rules rules)
    {
        Evaluation earlier = Complete(Begin(rules, 5));
        using (Rules pin = rules.Pinned())
        {
            Beside(caller => Work(caller == 1 ? pin : rules, caller), () => SpinWait.SpinUntil(rules.Update, 60000));
            Equal(4750000, Paid(Complete(Begin(pin, 6))));
        }
        Equal(1500000, Paid(Complete(Begin(rules, 7))));
        Equal(1, Retired(rules));
        Equal(4750000, Paid(earlier));
    }

    public static string Share(Rules rules)
    {
        // Mono takes any word on a live thread's stack for a reference, so the evaluations need threads that end.
        var thread = new Thread(() =>
        {
            CatchErrors(rules);
            SetDecimal(rules);
            ChangeVersion(rules);
        });
        thread.Start();
        thread.Join();
        if (!SpinWait.SpinUntil(() => Retired(rules) == 0, 60000)) throw new Exception("the earlier version is still held");
        Interleave(rules);
        return "shared";
    }

    public static void CloseAtExit(Rules rules)
    {
        var publisher = new EventPublisher();
        IDisposable[] handles = { rules, rules.Pinned(), rules.Pin(), publisher, new EventConsumer("exiting") };
        Evaluation unfinished = Begin(rules, 5);
        Action<long> work = caller =>
        {
            try { Work(rules, caller); }
            catch (ObjectDisposedException) { Thread.Yield(); }
        };
        AppDomain.CurrentDomain.ProcessExit += (sender, arguments) =>
        {
            Beside(work, () => Array.ForEach(handles, handle => handle.Dispose()));
            Throws<ObjectDisposedException>(() => rules.Begin("login"));
            Throws<ObjectDisposedException>(() => unfinished.Decide());
            Throws<ObjectDisposedException>(() => publisher.Publish("late"));
            Console.WriteLine("closed");
        };
    }
}
