package cairn.game;

import static java.lang.foreign.ValueLayout.JAVA_INT;
import static java.lang.foreign.ValueLayout.JAVA_LONG;

import java.lang.foreign.MemorySegment;
import java.time.Duration;

/**
 * The version in effect, and how stale it may be.
 *
 * @param generation increases with every activation, including rollbacks; 0 for a bundle shipped with the game
 * @param ruleset the rule set
 * @param version the semantic version
 * @param digest the bundle's digest
 * @param schema equals {@code Schema.HASH} of code generated for this version
 * @param agent whether the agent is running
 * @param agentRun changes each time the agent starts; 0 if unknown
 * @param stale the time since the coordinator or a peer last confirmed the desired state; zero if unknown
 */
public record Live(
        long generation, String ruleset, String version, String digest, String schema,
        Agent agent, long agentRun, Duration stale) {
    static final int BYTES = 96;

    /** The liveness of the local agent. */
    public enum Agent {
        /** No agent has written a heartbeat. */
        UNKNOWN,
        /** The agent is running. */
        RUNNING,
        /** No heartbeat for 15 seconds. The last activated version stays live. */
        GONE
    }

    static Live read(MemorySegment version) {
        return new Live(
                version.get(JAVA_LONG, 0),
                Native.text(version, 8),
                Native.text(version, 24),
                Native.text(version, 40),
                Native.text(version, 56),
                Agent.values()[version.get(JAVA_INT, 72)],
                version.get(JAVA_LONG, 80),
                Duration.ofMillis(version.get(JAVA_LONG, 88)));
    }
}
