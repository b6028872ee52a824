// The C# driver of events.rs.
using System;
using System.Globalization;
using Cairn;

public static class EventsDriver
{
    private static readonly TimeSpan Limit = TimeSpan.FromSeconds(60);

    public static void Main(string[] args)
    {
        TimeSpan? maxAge = null;
        if (args.Length > 4) maxAge = TimeSpan.FromMilliseconds(double.Parse(args[4], CultureInfo.InvariantCulture));
        if (args[0] == "publish") Publish();
        if (args[0] == "exit")
        {
            Abandon();
            GC.Collect();
            GC.WaitForPendingFinalizers();
        }
        if (args[0] == "consume") Consume(args[1], int.Parse(args[2], CultureInfo.InvariantCulture), args.Length > 3 ? args[3] : "", maxAge);
        if (args[0] == "fields") Fields(args[1], args[2]);
    }

    private static void Publish()
    {
        using (var publisher = new EventPublisher())
        {
            for (var line = Console.ReadLine(); line != null; line = Console.ReadLine()) publisher.Publish("drop", line);
            publisher.Flush(Limit);
            for (var receipt = publisher.Poll(); receipt != null; receipt = publisher.Poll()) Console.WriteLine("stored " + receipt.Id);
        }
    }

    private static void Abandon()
    {
        var publisher = new EventPublisher();
        for (var line = Console.ReadLine(); line != null; line = Console.ReadLine()) publisher.Publish("drop", line);
    }

    private static void Consume(string name, int count, string cursor, TimeSpan? maxAge)
    {
        using (var consumer = new EventConsumer(name, new[] { "drop" }, cursor: cursor, maxAge: maxAge))
        {
            while (count > 0)
            {
                EventMessage message = consumer.Poll(Limit);
                if (message.Kind == EventMessageKind.Subscribed) Console.WriteLine(message.NewConsumer ? "subscribed true" : "subscribed false");
                if (message.Kind == EventMessageKind.Gap) Console.WriteLine($"gap {message.Missed ?? -1}");
                if (message.Kind == EventMessageKind.Event)
                {
                    Console.WriteLine($"event {message.Id} {message.Cursor} {message.Payload}");
                    count--;
                }
                consumer.Ack(message);
            }
            consumer.Close(Limit);
        }
    }

    private static int StatusOf(Action call)
    {
        try { call(); }
        catch (CairnException error) { return (int)error.Status; }
        return 0;
    }

    private static void Fields(string state, string channel)
    {
        using (var publisher = new EventPublisher(state))
        using (var offline = new EventPublisher("no-agent"))
        using (var consumer = new EventConsumer("fields", new[] { "other", "dräche" }, new[] { channel }, agent: state))
        using (var rules = new Rules(state, channel))
        {
            EventMessage start = consumer.Poll(Limit);
            publisher.Publish("dräche", "[1]", channel, "raid", ulong.MaxValue, start.Cursor);
            publisher.Publish("dräche", channel: "no/such");
            EventMessage got = consumer.Poll(Limit);
            Console.WriteLine($"event {got.Topic} {got.Channel} {got.Payload} {got.KeyScope} {got.KeyNumber} pending {consumer.Health().Pending}");
            publisher.Poll(Limit);
            EventReceipt receipt = publisher.Poll(Limit);
            if (receipt.Outcome == EventOutcome.Failed) Console.WriteLine($"failed {receipt.Ticket} {receipt.Code}");
            Console.WriteLine("problem " + publisher.Health().Problem.Split(':')[0]);

            offline.Publish("t");
            using (var successor = new EventConsumer("fields"))
            {
                successor.Poll(Limit);
                if (StatusOf(() => successor.Ack(start)) == 0) Console.WriteLine("acknowledged another consumer's message");
                Action[] calls = { () => publisher.Publish("t\0"), () => offline.Close(TimeSpan.Zero), () => consumer.Poll(Limit) };
                Console.WriteLine("statuses " + string.Join(" ", Array.ConvertAll(calls, StatusOf)));
            }
            Console.WriteLine($"backend {rules.Backend} ({rules.BackendReason})");
        }
    }
}
