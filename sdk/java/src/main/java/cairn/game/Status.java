package cairn.game;

/** The reason that a call failed. */
public enum Status {
    /** The channel has no live version yet. The call can be retried. */
    NOT_LIVE,
    /** The input is invalid: an unknown name, an out-of-range value or a missing field. */
    REFUSED,
    /** The agent's files are unreadable, or writable by other users. */
    FILES,
    /** A rule failed, or the library had an internal error. */
    FAULT,
    /** The publisher's queue is full. The call can be retried. */
    FULL,
    /** The agent did not confirm in time. */
    TIMEOUT,
    /** The subscription has ended for good. The message starts with the problem's code. */
    ENDED;

    static Status of(int status) {
        return status <= values().length ? values()[status - 1] : FAULT;
    }
}
