using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Node;
using Firecloud.Actors.Shared;
using Firecloud.Transport;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Actors;

/// <summary>
/// Tests that the membership actor resets the session with a member that is reachable over UDP but unresponsive.
/// </summary>
public sealed class LinksConversationTests(ITestOutputHelper output) : ConversationTestKit(output)
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Unresponsive_session_is_renewed_if_it_is_older_than_the_actor_or_the_epoch(bool inNewEpoch)
    {
        var warnings = CreateTestProbe();
        Sys.EventStream.Subscribe(warnings, typeof(Warning));
        PeerDirectory.Of(Sys).SetReachable(Links[1].Ref.Path.Address, true);
        var timeoutMs = 0;
        Start<LinksActor>(Master, node =>
        {
            timeoutMs = node.Settings.DeafAfterMs;
            return Props.Create(() => new LinksActor(node, StoreOpened.Of(Store)));
        });
        if (inNewEpoch)
            Install(Membership.Next(MembersReplacing(3), [2, 1, 1, 1]));

        Advance(2 * timeoutMs);

        warnings.FishForMessage<Warning>(w => $"{w.Message}".StartsWith("F202 node1:1000", StringComparison.Ordinal));
    }
}
