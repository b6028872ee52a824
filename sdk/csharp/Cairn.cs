// Cairn for C#: game rules from local memory. Linux on x86-64, glibc 2.28 or later.
//
// A single-file wrapper for libcairn.so, for C# 7.2 on Mono, Unity and .NET. Use it with the types
// that `cairn codegen --lang csharp` generates. See docs/games.md.
using System;
using System.Collections;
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

        /// <summary>Reports the game's own verdict on the version in effect. A failure fails this host's
        /// canary, and lasts until this handle signals success or another version is live.</summary>
        public void Signal(bool ok, string reason = "")
        {
            Check(Native.cairn_signal(handle, ok, Encoding.UTF8.GetBytes(reason + "\0")));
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

        /// <summary>Pins the version in effect, to read its content. After a Tick that returns true, dispose of
        /// the result and pin again.</summary>
        public Content Pin()
        {
            Check(Native.cairn_pin(handle, out Content.Pin pin));
            return new Content(pin);
        }

        /// <summary>Reads a parameter's value in the game's zone and shard. For text and lists, see Pin.</summary>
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

        internal static void Check(int status)
        {
            if (status == (int)Status.Ok) return;
            IntPtr text = Native.cairn_error();
            int length = 0;
            while (Marshal.ReadByte(text, length) != 0) length++;
            throw new CairnException((Status)status, Read(new NativeText { Data = text, Length = (UIntPtr)length }));
        }

        // A text that ends with a zero; null stays null.
        internal static byte[] Bytes(string text)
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

        internal static string Read(NativeText text)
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
        internal struct NativeText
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
            [DllImport(Library)] internal static extern int cairn_signal(Handle rules, [MarshalAs(UnmanagedType.I1)] bool ok, byte[] reason);
            [DllImport(Library)] internal static extern int cairn_live(Handle rules, out NativeVersion version);
            [DllImport(Library)] internal static extern int cairn_pin(Handle rules, out Content.Pin content);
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

    /// <summary>The data tables, plain files, and text and list parameters of one version, from Rules.Pin. Any
    /// number of threads may read it. Its tables, rows, cells and bytes borrow from the mapped version: they
    /// outlive Tick and the Rules, and throw ObjectDisposedException once this is disposed of. An unknown name
    /// or a wrong type throws CairnException.</summary>
    public sealed class Content : IDisposable
    {
        private readonly Pin pin;
        internal Content(Pin pin) { this.pin = pin; }

        /// <summary>Releases the version. Otherwise it stays mapped until it is garbage-collected.</summary>
        public void Dispose() { pin.Dispose(); }

        /// <summary>A text or list parameter. With a type, such as "text" or "list(int)", it must have that
        /// type.</summary>
        public ContentCell Param(string name, string type = null)
        {
            Rules.Check(Native.cairn_content_param(pin, Rules.Bytes(name), Rules.Bytes(type), out NativeCell cell));
            return new ContentCell(pin, cell);
        }

        /// <summary>The bytes of a plain file, by a path such as "config/server.yaml".</summary>
        public ContentBytes File(string path)
        {
            Rules.Check(Native.cairn_content_file(pin, Rules.Bytes(path), out NativeFile file));
            return new ContentBytes(pin, file.Bytes);
        }

        /// <summary>The paths of the files, in ascending order.</summary>
        public IReadOnlyList<string> Paths()
        {
            var all = new List<string>();
            while (Native.cairn_content_file_at(pin, (UIntPtr)all.Count, out NativeFile file))
            {
                all.Add(new ContentBytes(pin, file.Path).ToString());
            }
            return all;
        }

        /// <summary>A data table. With a key, its key column must have that name.</summary>
        public ContentTable Table(string name, string key = null)
        {
            Rules.Check(Native.cairn_content_table(pin, Rules.Bytes(name), Rules.Bytes(key), out NativeTable table));
            return new ContentTable(pin, table);
        }

        [ThreadStatic] private static byte[] scratch;

        // Encodes into this thread's buffer, so that a lookup by string makes no garbage.
        internal static byte[] Encode(string text, out int length)
        {
            if (text == null) throw new ArgumentNullException(nameof(text));
            int needed = Math.Max(256, Encoding.UTF8.GetMaxByteCount(text.Length));
            if (scratch == null || scratch.Length < needed) scratch = new byte[needed];
            length = Encoding.UTF8.GetBytes(text, 0, text.Length, scratch, 0);
            return scratch;
        }

        internal sealed class Pin : SafeHandle
        {
            private Pin() : base(IntPtr.Zero, true) { }
            public override bool IsInvalid { get { return handle == IntPtr.Zero; } }
            protected override bool ReleaseHandle()
            {
                Native.cairn_unpin(handle);
                return true;
            }
        }

        // Keeps the version mapped during one read, even if another thread disposes of it. A default row, cell
        // or text has no pin and points to nothing.
        internal struct Hold : IDisposable
        {
            private readonly Pin pin;
            internal Hold(Pin pin)
            {
                bool held = false;
                pin?.DangerousAddRef(ref held);
                this.pin = pin;
            }
            public void Dispose() { pin?.DangerousRelease(); }
        }

        [StructLayout(LayoutKind.Sequential)]
        internal struct NativeFile
        {
            internal Rules.NativeText Path;
            internal Rules.NativeText Bytes;
        }
        [StructLayout(LayoutKind.Sequential)]
        internal struct NativeTable
        {
            internal IntPtr Content;
            internal UIntPtr Index, RowCount, ColumnCount, KeyColumn;
        }
        [StructLayout(LayoutKind.Sequential)]
        internal struct NativeColumn
        {
            internal Rules.NativeText Name;
            internal int Kind;
            internal byte List, Optional;
        }
        [StructLayout(LayoutKind.Sequential)]
        internal struct NativeRow
        {
            internal byte Found;
            internal IntPtr Opaque0, Opaque1, Opaque2, Opaque3, Opaque4, Opaque5;
        }
        [StructLayout(LayoutKind.Sequential)]
        internal struct NativeCell
        {
            internal int Kind;
            internal long Raw;
            internal Rules.NativeText Text;
            internal IntPtr Opaque0, Opaque1, Opaque2, Opaque3;
        }

        internal static class Native
        {
            private const string Library = "cairn";
            [DllImport(Library)] internal static extern void cairn_unpin(IntPtr content);
            [DllImport(Library)] internal static extern int cairn_content_param(Pin content, byte[] name, byte[] type, out NativeCell cell);
            [DllImport(Library)] internal static extern int cairn_content_file(Pin content, byte[] path, out NativeFile file);
            [DllImport(Library)] [return: MarshalAs(UnmanagedType.I1)] internal static extern bool cairn_content_file_at(Pin content, UIntPtr position, out NativeFile file);
            [DllImport(Library)] internal static extern int cairn_content_table(Pin content, byte[] name, byte[] key, out NativeTable table);
            [DllImport(Library)] internal static extern int cairn_table_column(ref NativeTable table, byte[] name, byte[] type, [MarshalAs(UnmanagedType.I1)] bool allowEmpty, out UIntPtr index);
            [DllImport(Library)] internal static extern int cairn_table_column_at(ref NativeTable table, UIntPtr index, out NativeColumn column);
            [DllImport(Library)] internal static extern int cairn_table_row(ref NativeTable table, byte[] key, UIntPtr length, out NativeRow row);
            [DllImport(Library)] internal static extern int cairn_table_row(ref NativeTable table, IntPtr key, UIntPtr length, out NativeRow row);
            [DllImport(Library)] internal static extern int cairn_table_row_int(ref NativeTable table, long key, out NativeRow row);
            [DllImport(Library)] internal static extern int cairn_table_row_at(ref NativeTable table, UIntPtr position, out NativeRow row);
            [DllImport(Library)] internal static extern int cairn_row_cell(ref NativeRow row, UIntPtr column, out NativeCell cell);
            [DllImport(Library)] [return: MarshalAs(UnmanagedType.I1)] internal static extern bool cairn_list_next(ref NativeCell list, out NativeCell item);
        }
    }

    /// <summary>A data table of one version. A lookup takes constant time and allocates nothing. It returns
    /// null for a missing key, and throws CairnException for a key of the wrong type.</summary>
    public sealed class ContentTable
    {
        private readonly Content.Pin pin;
        private Content.NativeTable table;
        internal ContentTable(Content.Pin pin, Content.NativeTable table)
        {
            this.pin = pin;
            this.table = table;
        }

        /// <summary>The number of rows.</summary>
        public int Count { get { return (int)table.RowCount; } }
        /// <summary>The number of columns.</summary>
        public int ColumnCount { get { return (int)table.ColumnCount; } }
        /// <summary>The index of the key column.</summary>
        public int KeyColumn { get { return (int)table.KeyColumn; } }

        /// <summary>A column's index in this version. With a type, such as "int" or "list(text)", the column
        /// must have that type, and may be optional only if allowEmpty is set.</summary>
        public int Column(string name, string type = null, bool allowEmpty = false)
        {
            using (new Content.Hold(pin))
            {
                Rules.Check(Content.Native.cairn_table_column(ref table, Rules.Bytes(name), Rules.Bytes(type), allowEmpty, out UIntPtr index));
                return (int)index;
            }
        }
        /// <summary>The name of the column with this index.</summary>
        public string ColumnName(int index)
        {
            using (new Content.Hold(pin))
            {
                Rules.Check(Content.Native.cairn_table_column_at(ref table, (UIntPtr)unchecked((uint)index), out Content.NativeColumn column));
                return Rules.Read(column.Name);
            }
        }

        /// <summary>The row with this text, symbol or enum name as its key.</summary>
        public ContentRow? Row(string key)
        {
            byte[] bytes = Content.Encode(key, out int length);
            using (new Content.Hold(pin))
            {
                return Found(Content.Native.cairn_table_row(ref table, bytes, (UIntPtr)length, out Content.NativeRow row), row);
            }
        }
        /// <summary>The same with the text of a cell, to follow a reference.</summary>
        public ContentRow? Row(ContentBytes key)
        {
            using (new Content.Hold(pin))
            using (new Content.Hold(key.Pin))
            {
                return Found(Content.Native.cairn_table_row(ref table, key.Native.Data, key.Native.Length, out Content.NativeRow row), row);
            }
        }
        /// <summary>The row with this int as its key.</summary>
        public ContentRow? Row(long key)
        {
            using (new Content.Hold(pin))
            {
                return Found(Content.Native.cairn_table_row_int(ref table, key, out Content.NativeRow row), row);
            }
        }
        /// <summary>The row at a position below Count. Rows are in ascending order of their keys.</summary>
        public ContentRow At(int position)
        {
            using (new Content.Hold(pin))
            {
                int status = Content.Native.cairn_table_row_at(ref table, (UIntPtr)unchecked((uint)position), out Content.NativeRow row);
                return Found(status, row) ?? throw new ArgumentOutOfRangeException(nameof(position));
            }
        }

        private ContentRow? Found(int status, Content.NativeRow row)
        {
            Rules.Check(status);
            return row.Found != 0 ? new ContentRow(pin, row) : (ContentRow?)null;
        }
    }

    /// <summary>A row of a data table.</summary>
    public struct ContentRow
    {
        private readonly Content.Pin pin;
        private Content.NativeRow row;
        internal ContentRow(Content.Pin pin, Content.NativeRow row)
        {
            this.pin = pin;
            this.row = row;
        }

        /// <summary>The cell of a column, by the index from ContentTable.Column.</summary>
        public ContentCell this[int column]
        {
            get
            {
                using (new Content.Hold(pin))
                {
                    Rules.Check(Content.Native.cairn_row_cell(ref row, (UIntPtr)unchecked((uint)column), out Content.NativeCell cell));
                    return new ContentCell(pin, cell);
                }
            }
        }
    }

    /// <summary>The type of a cell.</summary>
    public enum CellKind
    {
        /// <summary>An optional cell without a value.</summary>
        Empty = 0,
        /// <summary>Raw is 0 or 1.</summary>
        Bool = 1,
        /// <summary>Raw is an integer.</summary>
        Int = 2,
        /// <summary>Raw is a decimal, times 1,000,000.</summary>
        Decimal = 3,
        /// <summary>Raw is milliseconds.</summary>
        Duration = 4,
        /// <summary>Raw is milliseconds since 1970.</summary>
        Instant = 5,
        /// <summary>Raw is the index of an enum value in this version, and Text is its name.</summary>
        Enum = 6,
        /// <summary>Text or a symbol.</summary>
        Text = 7,
        /// <summary>A list.</summary>
        List = 8,
    }

    /// <summary>The value of a table cell, of a text or list parameter, or of a list's item. Reading an empty
    /// cell, or reading a value as another type, throws CairnException.</summary>
    public struct ContentCell
    {
        private readonly Content.Pin pin;
        private readonly Content.NativeCell cell;
        internal ContentCell(Content.Pin pin, Content.NativeCell cell)
        {
            this.pin = pin;
            this.cell = cell;
        }

        /// <summary>The type of the value.</summary>
        public CellKind Kind { get { return (CellKind)cell.Kind; } }
        /// <summary>Whether it is an optional cell without a value.</summary>
        public bool IsEmpty { get { return Kind == CellKind.Empty; } }
        /// <summary>An integer, a decimal times 1,000,000, milliseconds, an enum's index, 0 or 1.</summary>
        public long Raw { get { return Kind >= CellKind.Bool && Kind <= CellKind.Enum ? cell.Raw : throw Wrong("a number"); } }
        /// <summary>A bool.</summary>
        public bool Flag { get { return Kind == CellKind.Bool ? cell.Raw != 0 : throw Wrong("a bool"); } }
        /// <summary>The text, the symbol, or the name of the enum value.</summary>
        public ContentBytes Text
        {
            get { return Kind == CellKind.Text || Kind == CellKind.Enum ? new ContentBytes(pin, cell.Text) : throw Wrong("text"); }
        }
        /// <summary>The items of a list.</summary>
        public ContentList<ContentCell> Items() { return Items(item => item); }
        /// <summary>The items of a list, each passed through a conversion.</summary>
        public ContentList<T> Items<T>(Func<ContentCell, T> convert)
        {
            return Kind == CellKind.List ? new ContentList<T>(pin, cell, convert) : throw Wrong("a list");
        }
        /// <summary>For generated code: the position of the enum value's name, or null. Its index may differ
        /// between versions.</summary>
        public int? IndexIn(IReadOnlyList<string> names)
        {
            ContentBytes name = Text;
            if (cell.Raw < names.Count && name.Is(names[(int)cell.Raw])) return (int)cell.Raw;
            for (int at = 0; at < names.Count; at++)
            {
                if (name.Is(names[at])) return at;
            }
            return null;
        }

        private CairnException Wrong(string expected)
        {
            return new CairnException(Status.Refused, "the cell is " + Kind + ", expected " + expected);
        }
    }

    /// <summary>The items of a list. A foreach loop over them allocates nothing.</summary>
    public struct ContentList<T> : IReadOnlyCollection<T>
    {
        private readonly Enumerator start;
        internal ContentList(Content.Pin pin, Content.NativeCell list, Func<ContentCell, T> convert)
        {
            start = new Enumerator(pin, list, convert);
            Count = (int)list.Raw;
        }

        /// <summary>The number of items.</summary>
        public int Count { get; }
        /// <summary>Starts at the first item.</summary>
        public Enumerator GetEnumerator() { return start; }
        IEnumerator<T> IEnumerable<T>.GetEnumerator() { return start; }
        IEnumerator IEnumerable.GetEnumerator() { return start; }

        /// <summary>A position in the list.</summary>
        public struct Enumerator : IEnumerator<T>
        {
            private readonly Content.Pin pin;
            private readonly Func<ContentCell, T> convert;
            private Content.NativeCell rest;
            internal Enumerator(Content.Pin pin, Content.NativeCell list, Func<ContentCell, T> convert)
            {
                this.pin = pin;
                this.convert = convert;
                rest = list;
                Current = default(T);
            }

            /// <summary>The item at this position.</summary>
            public T Current { get; private set; }
            object IEnumerator.Current { get { return Current; } }
            /// <summary>Advances to the next item.</summary>
            public bool MoveNext()
            {
                using (new Content.Hold(pin))
                {
                    if (!Content.Native.cairn_list_next(ref rest, out Content.NativeCell item)) return false;
                    Current = convert(new ContentCell(pin, item));
                    return true;
                }
            }
            void IEnumerator.Reset() { throw new NotSupportedException(); }
            /// <summary>Does nothing.</summary>
            public void Dispose() { }
        }
    }

    /// <summary>UTF-8 text or a file's bytes, borrowed from the mapped version. Only ToArray and ToString
    /// allocate.</summary>
    public struct ContentBytes
    {
        internal readonly Content.Pin Pin;
        internal readonly Rules.NativeText Native;
        internal ContentBytes(Content.Pin pin, Rules.NativeText native)
        {
            Pin = pin;
            Native = native;
        }

        /// <summary>The number of bytes.</summary>
        public int Length { get { return (int)Native.Length; } }
        /// <summary>The byte at an offset.</summary>
        public byte this[int offset]
        {
            get
            {
                if (offset < 0 || offset >= Length) throw new ArgumentOutOfRangeException(nameof(offset));
                using (new Content.Hold(Pin)) return Marshal.ReadByte(Native.Data, offset);
            }
        }
        /// <summary>Copies count bytes, starting at offset, into an array at an index.</summary>
        public void CopyTo(int offset, byte[] array, int index, int count)
        {
            if (offset < 0 || count < 0 || count > Length - offset) throw new ArgumentOutOfRangeException(nameof(count));
            if (count == 0) return;
            using (new Content.Hold(Pin)) Marshal.Copy(Native.Data + offset, array, index, count);
        }
        /// <summary>Whether the bytes are this text in UTF-8.</summary>
        public bool Is(string text)
        {
            byte[] bytes = Content.Encode(text, out int length);
            if (length != Length) return false;
            using (new Content.Hold(Pin))
            {
                for (int at = 0; at < length; at++)
                {
                    if (Marshal.ReadByte(Native.Data, at) != bytes[at]) return false;
                }
            }
            return true;
        }
        /// <summary>A copy of the bytes.</summary>
        public byte[] ToArray()
        {
            var bytes = new byte[Length];
            CopyTo(0, bytes, 0, Length);
            return bytes;
        }
        /// <summary>A copy, decoded as UTF-8.</summary>
        public override string ToString() { return Encoding.UTF8.GetString(ToArray()); }
    }
}
