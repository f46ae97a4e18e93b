using Akka.Actor;
using Akka.Event;
using Firecloud.Actors.Node;
using Firecloud.Actors.Shared;
using Firecloud.Transport.Management;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.Actors;

/// <summary>
/// Tests that the membership actor resets the session with a member that is reachable over UDP but unresponsive.
/// </summary>
public sealed class MembershipConversationTests(ITestOutputHelper output) : ConversationTestKit(output)
{
    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void MembershipActor_resets_an_unresponsive_session_that_was_opened_before_the_actor_started(bool inNewEpoch)
    {
        var warnings = CreateTestProbe();
        Sys.EventStream.Subscribe(warnings, typeof(Warning));
        PeerDirectory.For(Sys).SetReachable(MembershipActors[1].Ref.Path.Address, true);
        var timeoutMs = 0;
        Start<MembershipActor>(Master, node =>
        {
            timeoutMs = node.Settings.UnresponsiveTimeoutMs;
            return Props.Create(() => new MembershipActor(node, StoreOpened.From(Store)));
        });
        if (inNewEpoch)
            Install(Membership.Next(MembersReplacing(3), [2, 1, 1, 1]));

        Advance(2 * timeoutMs);

        warnings.FishForMessage<Warning>(w => $"{w.Message}".StartsWith("F202 node1:1000", StringComparison.Ordinal));
    }
}
