package cairn.game;

import static java.lang.foreign.ValueLayout.ADDRESS;
import static java.lang.foreign.ValueLayout.JAVA_BOOLEAN;

import java.lang.foreign.FunctionDescriptor;
import java.lang.foreign.MemorySegment;
import java.lang.invoke.MethodHandle;

/**
 * One request of a web service, until it is closed, on any thread. Call {@link #setStatus} or {@link #setOk} at the end
 * of the handler: without either, as after an exception, it has failed. It has also failed once it is overdue.
 */
public final class RequestScope implements AutoCloseable {
    private static final MethodHandle LONG_LIVED =
            Native.link("cairn_request_long_lived", FunctionDescriptor.ofVoid(ADDRESS));
    private static final MethodHandle END =
            Native.link("cairn_request_end", FunctionDescriptor.ofVoid(ADDRESS, JAVA_BOOLEAN));

    private final boolean isChanged;
    private MemorySegment request;
    private boolean hasGoodStatus;
    private Boolean isOk;

    RequestScope(MemorySegment request, boolean isChanged) {
        this.request = request;
        this.isChanged = isChanged;
    }

    /** Returns what {@link Rules#update} would have returned when the request began. */
    public boolean isChanged() {
        return isChanged;
    }

    /** Records the HTTP status of the response. From 500, the request has failed. */
    public synchronized void setStatus(int status) {
        hasGoodStatus = status < 500;
    }

    /** Sets the result, whatever the status. */
    public synchronized void setOk(boolean ok) {
        isOk = ok;
    }

    /** Declares a long poll or a stream, which is never overdue. */
    public synchronized void setLongLived() {
        try {
            LONG_LIVED.invokeExact(request);
        } catch (Throwable thrown) {
            throw Native.unchecked(thrown);
        }
    }

    /** Ends the request. Later calls have no effect. */
    @Override
    public synchronized void close() {
        MemorySegment ended = request;
        request = MemorySegment.NULL;
        boolean ok = isOk == null ? hasGoodStatus : isOk;
        try {
            END.invokeExact(ended, ok);
        } catch (Throwable thrown) {
            throw Native.unchecked(thrown);
        }
    }
}
