package cairn.game;

import java.lang.foreign.Arena;
import java.lang.foreign.MemorySegment;
import java.util.HashMap;
import java.util.Map;
import java.util.WeakHashMap;

/**
 * The evaluations by name of one handle, guarded by its lock.
 *
 * <p>The library has one context for each handle. So each evaluation records its calls, and repeats them if another
 * evaluation or a tick has replaced that context. No lock is held between calls.
 */
final class Drafts {
    /** The namespaces of a context's inputs. */
    enum Kind { FIELD, COUNTER, TIMER }

    private record Input(Kind kind, String name) {}

    /** The successful calls of one evaluation. */
    static final class Draft {
        /** Null if it failed. */
        private Handle.Command begin;
        private final Map<Input, Handle.Command> inputs = new HashMap<>();
        /** Whether more calls are expected: the last one neither decided nor failed. */
        private boolean isOpen;
        /** Whether another thread has continued it. Otherwise its own thread may still come back to it. */
        private boolean isHandedOver;
        private boolean isDecided;
    }

    /** A thread's draft. One that it took beside an undecided draft is only for rolls. */
    private record Claim(Draft draft, boolean isOnlyForRolls) {}

    /** The number of drafts that were begun and never decided, and the number of these that are open. */
    private long undecidedCount;
    private long openCount;
    /** Not a {@code ThreadLocal}, through which a server's threads would keep a plugin's classes loaded. */
    private final Map<Thread, Claim> byThread = new WeakHashMap<>();
    private Draft latest = new Draft();
    /** Whether the previous draft was open when {@link #latest} began, and whether it was also another thread's. */
    private boolean overlaps;
    private boolean overlapsOtherThread;
    /** Whether {@link #find} has failed since then. */
    private boolean hasRefused;
    /** Whether evaluations have ever interleaved. One overlap is no proof, because a draft may be abandoned. */
    private boolean isShared;
    /** The draft that the library's context equals, if any, and the id of the thread that began that context. */
    private Draft loaded;
    private long loadedBy;

    Draft begin(Handle.Command begin, MemorySegment rules, Arena arena) throws Throwable {
        var draft = new Draft();
        Claim previous = byThread.put(Thread.currentThread(), new Claim(draft, false));
        overlaps = latest.isOpen && !hasRefused;
        overlapsOtherThread = overlaps && (previous == null || previous.draft != latest);
        hasRefused = false;
        latest = draft;
        unload();
        Native.check(begin.apply(rules, arena));
        draft.begin = begin;
        undecidedCount++;
        setOpen(draft, true);
        setLoaded(draft);
        return draft;
    }

    /** Returns the calling thread's draft, or the one that a sole caller has handed to it. */
    Draft find(boolean isRoll) {
        Claim claim = byThread.get(Thread.currentThread());
        Draft own = claim == null ? null : claim.draft;
        if (own != null && own.isOpen || own == latest && !overlapsOtherThread) {
            if (claim.isOnlyForRolls && !isRoll) {
                throw refusal();
            }
            return own;
        }
        // The caller may be the owner of an older one. After an error, that owner may correct the input and decide, but
        // has no result to roll for.
        boolean isContested = latest.isDecided && undecidedCount > 0;
        boolean isTaken = isContested && (!isRoll || openCount > 0);
        if (!isShared && !overlaps && !isTaken && (own == null || own.isHandedOver && latest.isOpen)) {
            latest.isHandedOver = true;
            byThread.put(Thread.currentThread(), new Claim(latest, isContested));
            return latest;
        }
        throw refusal();
    }

    private CairnException refusal() {
        isShared |= hasRefused;
        hasRefused = true;
        return CairnException.refused(
                "this call could belong to several evaluations: make it on the Rules that begin returned");
    }

    void set(Draft draft, Kind kind, String name, Handle.Command set, MemorySegment rules, Arena arena)
            throws Throwable {
        // An empty context is enough to check the value.
        resume(draft, rules, arena);
        Native.check(set.apply(rules, arena));
        draft.inputs.put(new Input(kind, name), set);
        setOpen(draft, true);
    }

    /** Puts a draft into the library's context, to decide or roll. */
    void load(Draft draft, MemorySegment rules, Arena arena) throws Throwable {
        if (draft.begin != null && !draft.isDecided) {
            undecidedCount--;
        }
        setOpen(draft, false);
        draft.isDecided = true;
        if (!resume(draft, rules, arena)) {
            for (Handle.Command set : draft.inputs.values()) {
                Native.check(set.apply(rules, arena));
            }
            setLoaded(draft);
        }
    }

    /** Notes that the library has discarded its context. */
    void unload() {
        loaded = null;
    }

    /** Returns true if the draft is still loaded, and otherwise begins an empty context for it. */
    private boolean resume(Draft draft, MemorySegment rules, Arena arena) throws Throwable {
        if (draft.begin == null) {
            throw CairnException.refused("no evaluation was begun: call begin");
        }
        isShared |= draft != latest;
        setOpen(draft, false);
        if (loaded == draft && loadedBy == Thread.currentThread().threadId()) {
            return true;
        }
        unload();
        Native.check(draft.begin.apply(rules, arena));
        return false;
    }

    private void setOpen(Draft draft, boolean isOpen) {
        if (!draft.isDecided && draft.isOpen != isOpen) {
            openCount += isOpen ? 1 : -1;
        }
        draft.isOpen = isOpen;
    }

    private void setLoaded(Draft draft) {
        // The library may refuse another OS thread's context, and a virtual thread changes its carrier unnoticed.
        loaded = Thread.currentThread().isVirtual() ? null : draft;
        loadedBy = Thread.currentThread().threadId();
    }
}
