// Cairn for C#: game rules from local memory. Linux on x86-64, glibc 2.28 or later.
//
// A single-file wrapper for libcairn.so, for C# 7.2 on Mono, Unity and .NET. Use it with the types
// that `cairn codegen --lang csharp` generates. See docs/games.md.
using System;
using System.Collections.Generic;
using System.Runtime.InteropServices;
using System.Text;

namespace Cairn
{
    /// <summary>The status of a call.</summary>
    public enum Status
    {
        /// <summary>The call succeeded.</summary>
        Ok = 0,
        /// <summary>The channel has no live version yet. The call can be retried.</summary>
        NotLive = 1,
        /// <summary>The input is invalid for these rules.</summary>
        Refused = 2,
        /// <summary>The agent's files are unreadable, or writable by other users.</summary>
        Files = 3,
        /// <summary>A rule failed, or the library had an internal error.</summary>
        Fault = 4,
    }

    /// <summary>The type of a raw value.</summary>
    public enum Kind
    {
        /// <summary>0 or 1.</summary>
        Bool = 0,
        /// <summary>An integer.</summary>
        Int = 1,
        /// <summary>A decimal, times 1,000,000.</summary>
        Decimal = 2,
        /// <summary>Milliseconds.</summary>
        Duration = 3,
        /// <summary>Milliseconds since 1970.</summary>
        Instant = 4,
        /// <summary>The index of an enum value.</summary>
        Enum = 5,
        /// <summary>The index of a string in this version.</summary>
        Symbol = 6,
    }

    /// <summary>A call failed. The current version stays in effect.</summary>
    public sealed class CairnException : Exception
    {
        internal CairnException(Status status, string message) : base(message) { Status = status; }
        /// <summary>The status of the call.</summary>
        public Status Status { get; }
    }

    /// <summary>A parameter, or a value of an outcome.</summary>
    public struct Value
    {
        internal Value(string name, Kind kind, long raw, string text)
        {
            Name = name;
            Kind = kind;
            Raw = raw;
            Text = text;
        }
        /// <summary>The name in the rules.</summary>
        public string Name { get; }
        /// <summary>The type of the raw value.</summary>
        public Kind Kind { get; }
        /// <summary>The raw value: a decimal times 1,000,000, milliseconds or an index.</summary>
        public long Raw { get; }
        /// <summary>The name of an enum value or the text of a symbol; otherwise empty.</summary>
        public string Text { get; }
    }

    /// <summary>An item dropped by a loot table.</summary>
    public struct Drop
    {
        internal Drop(string item, uint count)
        {
            Item = item;
            Count = count;
        }
        /// <summary>The game's id for the item.</summary>
        public string Item { get; }
        /// <summary>The quantity.</summary>
        public uint Count { get; }
    }

    /// <summary>An outcome emitted by a rule that fired.</summary>
    public sealed class Outcome
    {
        private Dictionary<string, long> raw;
        internal Outcome(string rule, string label, bool broadcast, Value[] values, Drop[] drops)
        {
            Rule = rule;
            Label = label;
            Broadcast = broadcast;
            Values = values;
            Drops = drops;
        }
        /// <summary>The rule.</summary>
        public string Rule { get; }
        /// <summary>The label after emit or broadcast.</summary>
        public string Label { get; }
        /// <summary>Whether the rule uses broadcast. This publishes nothing.</summary>
        public bool Broadcast { get; }
        /// <summary>Its values.</summary>
        public IReadOnlyList<Value> Values { get; }
        /// <summary>The outcome's drops.</summary>
        public IReadOnlyList<Drop> Drops { get; }
        /// <summary>The raw values by name, for TryDecode of generated types.</summary>
        public IReadOnlyDictionary<string, long> Raw
        {
            get
            {
                if (raw == null)
                {
                    raw = new Dictionary<string, long>(Values.Count);
                    foreach (Value value in Values) raw[value.Name] = value.Raw;
                }
                return raw;
            }
        }
    }

    /// <summary>The result of an evaluation or a roll.</summary>
    public sealed class Answer
    {
        internal Answer(string[] fired, string[] off, Outcome[] outcomes, Drop[] drops)
        {
            Fired = fired;
            Off = off;
            Outcomes = outcomes;
            Drops = drops;
        }
        /// <summary>Rules that fired.</summary>
        public IReadOnlyList<string> Fired { get; }
        /// <summary>Rules disabled by a kill switch.</summary>
        public IReadOnlyList<string> Off { get; }
        /// <summary>Outcomes of the rules that fired.</summary>
        public IReadOnlyList<Outcome> Outcomes { get; }
        /// <summary>All drops, in outcome order.</summary>
        public IReadOnlyList<Drop> Drops { get; }
    }

    /// <summary>A player's pity counter: the number of times a loot table entry did not
    /// drop.</summary>
    public struct Miss
    {
        /// <summary>Restores a stored counter.</summary>
        public Miss(string table, string entry, uint count)
        {
            Table = table;
            Entry = entry;
            Count = count;
        }
        /// <summary>The loot table.</summary>
        public string Table { get; }
        /// <summary>The entry.</summary>
        public string Entry { get; }
        /// <summary>The number of misses.</summary>
        public uint Count { get; }
    }

    /// <summary>The rules of one channel, for one thread of a game.</summary>
    public sealed class Rules : IDisposable
    {
        private readonly Handle handle;
        // Texts of the version that is live, by where they lie: an evaluation makes no string twice.
        private readonly Dictionary<long, string> texts = new Dictionary<long, string>();
        private readonly Dictionary<string, byte[]> names = new Dictionary<string, byte[]>();

        /// <summary>Opens RULESET/NAME in an agent's state directory, for a zone and shard. The bundle is a
        /// fallback file shipped with the game, used until the agent activates a version.</summary>
        public Rules(string state, string channel, string zone = null, string shard = null, string bundle = null)
        {
            Check(Native.cairn_open(Bytes(state), Bytes(channel), Bytes(zone), Bytes(shard), Bytes(bundle), out handle));
        }

        /// <summary>Closes the handle.</summary>
        public void Dispose() { handle.Dispose(); }

        /// <summary>Polls for a new version; call it about once a frame. Returns true if the version or the
        /// kill switches changed.</summary>
        public bool Tick()
        {
            Check(Native.cairn_tick(handle, out bool changed));
            if (changed) texts.Clear();
            return changed;
        }

        /// <summary>Increases with every activation, including rollbacks.</summary>
        public ulong Generation { get { return Live().Generation; } }
        /// <summary>The number of the version that is live.</summary>
        public string Version { get { return Read(Live().Version); } }
        /// <summary>Equal to Schema.Hash of generated code that was made for this version.</summary>
        public string SchemaHash { get { return Read(Live().Schema); } }

        /// <summary>Whether the agent is running; null if unknown.</summary>
        public bool? AgentRuns
        {
            get
            {
                int agent = Live().Agent;
                return agent == 0 ? null : (bool?)(agent == 1);
            }
        }
        /// <summary>Time since the coordinator or a peer last confirmed the desired state to the
        /// agent.</summary>
        public TimeSpan Stale { get { return TimeSpan.FromMilliseconds(Live().StaleMs); } }

        private NativeVersion Live()
        {
            Check(Native.cairn_live(handle, out NativeVersion version));
            return version;
        }

        /// <summary>Reads a parameter's value in the game's zone and shard.</summary>
        public Value Param(string name)
        {
            Check(Native.cairn_param(handle, Name(name), out NativeValue value));
            return new Value(name, (Kind)value.Kind, value.Raw, Known(value.Text));
        }

        /// <summary>For generated code: new Params(rules.Params(Params.Names).Read).</summary>
        public ParamReader Params(IReadOnlyList<string> names) { return new ParamReader(this, names); }

        /// <summary>Parameters by their index in generated code.</summary>
        public sealed class ParamReader
        {
            private readonly Rules rules;
            private readonly IReadOnlyList<string> names;
            internal ParamReader(Rules rules, IReadOnlyList<string> names)
            {
                this.rules = rules;
                this.names = names;
            }
            /// <summary>False when the live version has no such parameter.</summary>
            public bool Read(ushort index, out long raw)
            {
                Status status = (Status)Native.cairn_param(rules.handle, rules.Name(names[index]), out NativeValue value);
                raw = value.Raw;
                return status == Status.Ok;
            }
        }

        /// <summary>Evaluates the rules on the Bytes() of a generated context. The list holds the player's
        /// pity counters and is updated in place.</summary>
        public Answer Eval(byte[] context, IList<Miss> misses = null)
        {
            if (context == null) throw new CairnException(Status.Refused, "a field of the context is not set");
            using (var lent = new Lent(misses))
            {
                Check(Native.cairn_eval(handle, context, (UIntPtr)context.Length, lent.Pointer, lent.Count, out NativeAnswer answer));
                return Take(answer, misses);
            }
        }

        /// <summary>Begins an evaluation by name, of a trigger or of "timer.NAME"; then Set every field and
        /// call Decide.</summary>
        public Rules Begin(string on, long nowMs, ulong seed, ulong player)
        {
            Check(Native.cairn_begin(handle, Name(on), nowMs, seed, player));
            return this;
        }
        /// <summary>Sets a field to a raw value: a decimal times 1,000,000, milliseconds or an enum
        /// index.</summary>
        public Rules Set(string field, long raw)
        {
            Check(Native.cairn_set(handle, Name(field), raw));
            return this;
        }
        /// <summary>Sets a field from a string: 12, 1.25, true, 1m30s, crypt.</summary>
        public Rules Set(string field, string text)
        {
            Check(Native.cairn_set_text(handle, Name(field), Bytes(text)));
            return this;
        }
        /// <summary>Sets a counter: how often its trigger occurred for the player within its
        /// window.</summary>
        public Rules Rate(string counter, uint count)
        {
            Check(Native.cairn_rate(handle, Name(counter), count));
            return this;
        }
        /// <summary>Sets whether a timer is active, overriding its schedule.</summary>
        public Rules Active(string timer, bool active)
        {
            Check(Native.cairn_active(handle, Name(timer), active));
            return this;
        }
        /// <summary>Evaluates the rules on the context started by Begin.</summary>
        public Answer Decide(IList<Miss> misses = null)
        {
            using (var lent = new Lent(misses))
            {
                Check(Native.cairn_decide(handle, lent.Pointer, lent.Count, out NativeAnswer answer));
                return Take(answer, misses);
            }
        }

        /// <summary>Rolls a loot table; conditional entries are excluded.</summary>
        public Answer Roll(string table, uint count, ulong seed, IList<Miss> misses = null)
        {
            using (var lent = new Lent(misses))
            {
                Check(Native.cairn_roll(handle, Name(table), count, seed, lent.Pointer, lent.Count, out NativeAnswer answer));
                return Take(answer, misses);
            }
        }
        /// <summary>Rolls a loot table, evaluating conditional entries against the context started by
        /// Begin.</summary>
        public Answer RollBegun(string table, uint count, IList<Miss> misses = null)
        {
            using (var lent = new Lent(misses))
            {
                Check(Native.cairn_roll_begun(handle, Name(table), count, lent.Pointer, lent.Count, out NativeAnswer answer));
                return Take(answer, misses);
            }
        }

        private static void Check(int status)
        {
            if (status == (int)Status.Ok) return;
            IntPtr text = Native.cairn_error();
            int length = 0;
            while (Marshal.ReadByte(text, length) != 0) length++;
            throw new CairnException((Status)status, Read(new NativeText { Data = text, Length = (UIntPtr)length }));
        }

        // A text that ends with a zero; null stays null.
        private static byte[] Bytes(string text)
        {
            return text == null ? null : Encoding.UTF8.GetBytes(text + "\0");
        }
        private byte[] Name(string name)
        {
            if (name == null) return null;
            if (!names.TryGetValue(name, out byte[] bytes))
            {
                // Names are those of a rule set; a game that makes them up gets no memory for it.
                if (names.Count >= 4096) names.Clear();
                names[name] = bytes = Bytes(name);
            }
            return bytes;
        }

        private static string Read(NativeText text)
        {
            var bytes = new byte[(int)text.Length];
            if (bytes.Length > 0) Marshal.Copy(text.Data, bytes, 0, bytes.Length);
            return Encoding.UTF8.GetString(bytes);
        }
        // A text of the live version, which stays where it is.
        private string Known(NativeText text)
        {
            if (text.Length == UIntPtr.Zero) return "";
            long place = text.Data.ToInt64() ^ (long)text.Length << 48;
            if (!texts.TryGetValue(place, out string known)) texts[place] = known = Read(text);
            return known;
        }

        // The structures of cairn.h, by their offsets: reading them one by one makes no garbage.
        private static NativeText TextAt(IntPtr at, int offset)
        {
            return new NativeText
            {
                Data = Marshal.ReadIntPtr(at, offset),
                Length = (UIntPtr)(ulong)Marshal.ReadInt64(at, offset + 8),
            };
        }
        private string[] Texts(IntPtr first, UIntPtr count)
        {
            var all = new string[(int)count];
            for (int at = 0; at < all.Length; at++) all[at] = Known(TextAt(first, at * 16));
            return all;
        }
        private Value[] Values(IntPtr first, long count)
        {
            var all = new Value[count];
            for (int at = 0; at < all.Length; at++)
            {
                IntPtr value = first + at * 48;
                all[at] = new Value(Known(TextAt(value, 0)), (Kind)Marshal.ReadInt32(value, 16), Marshal.ReadInt64(value, 24), Known(TextAt(value, 32)));
            }
            return all;
        }
        private Drop[] Drops(IntPtr first, long count)
        {
            var all = new Drop[count];
            for (int at = 0; at < all.Length; at++)
            {
                IntPtr drop = first + at * 24;
                all[at] = new Drop(Known(TextAt(drop, 0)), unchecked((uint)Marshal.ReadInt32(drop, 16)));
            }
            return all;
        }
        private Answer Take(NativeAnswer answer, IList<Miss> misses)
        {
            var outcomes = new Outcome[(int)answer.OutcomeCount];
            for (int at = 0; at < outcomes.Length; at++)
            {
                IntPtr outcome = answer.Outcomes + at * 72;
                outcomes[at] = new Outcome(
                    Known(TextAt(outcome, 0)),
                    Known(TextAt(outcome, 16)),
                    Marshal.ReadByte(outcome, 32) != 0,
                    Values(Marshal.ReadIntPtr(outcome, 40), Marshal.ReadInt64(outcome, 48)),
                    Drops(Marshal.ReadIntPtr(outcome, 56), Marshal.ReadInt64(outcome, 64)));
            }
            if (misses != null)
            {
                misses.Clear();
                for (int at = 0; at < (int)answer.MissesCount; at++)
                {
                    IntPtr miss = answer.Misses + at * 40;
                    misses.Add(new Miss(Read(TextAt(miss, 0)), Read(TextAt(miss, 16)), unchecked((uint)Marshal.ReadInt32(miss, 32))));
                }
            }
            return new Answer(
                Texts(answer.Fired, answer.FiredCount),
                Texts(answer.Off, answer.OffCount),
                outcomes,
                Drops(answer.Drops, (long)answer.DropCount));
        }

        // What a player has missed, in memory that the library can read; most players have missed nothing.
        private sealed class Lent : IDisposable
        {
            internal readonly IntPtr Pointer;
            internal readonly UIntPtr Count;
            internal Lent(IList<Miss> misses)
            {
                if (misses == null || misses.Count == 0) return;
                var texts = new List<byte[]>();
                int bytes = misses.Count * 40;
                foreach (Miss miss in misses)
                {
                    texts.Add(Encoding.UTF8.GetBytes(miss.Table));
                    texts.Add(Encoding.UTF8.GetBytes(miss.Entry));
                    bytes += texts[texts.Count - 2].Length + texts[texts.Count - 1].Length;
                }
                Pointer = Marshal.AllocHGlobal(bytes);
                Count = (UIntPtr)misses.Count;
                IntPtr text = Pointer + misses.Count * 40;
                for (int at = 0; at < texts.Count; at++)
                {
                    IntPtr place = Pointer + at / 2 * 40 + at % 2 * 16;
                    Marshal.Copy(texts[at], 0, text, texts[at].Length);
                    Marshal.WriteIntPtr(place, text);
                    Marshal.WriteInt64(place, 8, texts[at].Length);
                    text += texts[at].Length;
                }
                for (int at = 0; at < misses.Count; at++) Marshal.WriteInt32(Pointer, at * 40 + 32, unchecked((int)misses[at].Count));
            }
            public void Dispose() { Marshal.FreeHGlobal(Pointer); }
        }

        private sealed class Handle : SafeHandle
        {
            private Handle() : base(IntPtr.Zero, true) { }
            public override bool IsInvalid { get { return handle == IntPtr.Zero; } }
            protected override bool ReleaseHandle()
            {
                Native.cairn_close(handle);
                return true;
            }
        }

        [StructLayout(LayoutKind.Sequential)]
        private struct NativeText
        {
            internal IntPtr Data;
            internal UIntPtr Length;
        }
        [StructLayout(LayoutKind.Sequential)]
        private struct NativeValue
        {
            internal NativeText Name;
            internal int Kind;
            internal long Raw;
            internal NativeText Text;
        }
        [StructLayout(LayoutKind.Sequential)]
        private struct NativeVersion
        {
            internal ulong Generation;
            internal NativeText Ruleset;
            internal NativeText Version;
            internal NativeText Digest;
            internal NativeText Schema;
            internal int Agent;
            internal ulong AgentRun;
            internal ulong StaleMs;
        }
        [StructLayout(LayoutKind.Sequential)]
        private struct NativeAnswer
        {
            internal IntPtr Fired;
            internal UIntPtr FiredCount;
            internal IntPtr Off;
            internal UIntPtr OffCount;
            internal IntPtr Outcomes;
            internal UIntPtr OutcomeCount;
            internal IntPtr Drops;
            internal UIntPtr DropCount;
            internal IntPtr Misses;
            internal UIntPtr MissesCount;
        }

        private static class Native
        {
            private const string Library = "cairn";
            [DllImport(Library)] internal static extern IntPtr cairn_error();
            [DllImport(Library)] internal static extern int cairn_open(byte[] state, byte[] channel, byte[] zone, byte[] shard, byte[] bundle, out Handle rules);
            [DllImport(Library)] internal static extern void cairn_close(IntPtr rules);
            [DllImport(Library)] internal static extern int cairn_tick(Handle rules, [MarshalAs(UnmanagedType.I1)] out bool changed);
            [DllImport(Library)] internal static extern int cairn_live(Handle rules, out NativeVersion version);
            [DllImport(Library)] internal static extern int cairn_param(Handle rules, byte[] name, out NativeValue value);
            [DllImport(Library)] internal static extern int cairn_eval(Handle rules, byte[] context, UIntPtr bytes, IntPtr misses, UIntPtr count, out NativeAnswer answer);
            [DllImport(Library)] internal static extern int cairn_begin(Handle rules, byte[] on, long nowMs, ulong seed, ulong player);
            [DllImport(Library)] internal static extern int cairn_set(Handle rules, byte[] field, long raw);
            [DllImport(Library)] internal static extern int cairn_set_text(Handle rules, byte[] field, byte[] text);
            [DllImport(Library)] internal static extern int cairn_rate(Handle rules, byte[] counter, uint count);
            [DllImport(Library)] internal static extern int cairn_active(Handle rules, byte[] timer, [MarshalAs(UnmanagedType.I1)] bool active);
            [DllImport(Library)] internal static extern int cairn_decide(Handle rules, IntPtr misses, UIntPtr count, out NativeAnswer answer);
            [DllImport(Library)] internal static extern int cairn_roll(Handle rules, byte[] table, uint count, ulong seed, IntPtr misses, UIntPtr missesCount, out NativeAnswer answer);
            [DllImport(Library)] internal static extern int cairn_roll_begun(Handle rules, byte[] table, uint count, IntPtr misses, UIntPtr missesCount, out NativeAnswer answer);
        }
    }
}
