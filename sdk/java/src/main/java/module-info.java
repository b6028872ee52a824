/**
 * The Cairn game SDK. {@link cairn.game.Rules} evaluates rules in process; {@link cairn.game.EventPublisher} and
 * {@link cairn.game.EventConsumer} exchange events through the agent.
 */
module cairn.game {
    exports cairn.game;
}
