package cairn.game;

/** A call failed. The current version stays in effect. */
public final class CairnException extends RuntimeException {
    private static final long serialVersionUID = 1;

    private final Status status;

    CairnException(Status status, String message) {
        super(message);
        this.status = status;
    }

    static CairnException refused(String message) {
        return new CairnException(Status.REFUSED, message);
    }

    /** Returns the kind of failure. */
    public Status status() {
        return status;
    }
}
