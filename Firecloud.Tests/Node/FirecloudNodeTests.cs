using Akka.Actor;
using Firecloud.Actors.Node;
using Xunit;

namespace Firecloud.Tests.Node;

public sealed class FirecloudNodeTests
{
    [Fact]
    public async Task Start_reports_the_cause_when_the_actor_system_lacks_the_Firecloud_defaults()
    {
        var system = ActorSystem.Create(
            "firecloud",
            """
            firecloud.members = ["127.0.0.1:1"]
            firecloud.votes = [1]
            firecloud.node = 0
            firecloud.storage.kind = memory
            """
        );
        try
        {
            var error = Assert.Throws<InvalidOperationException>(() => FirecloudNode.Start(system));
            Assert.Contains("FirecloudNode.SystemConfig", error.Message, StringComparison.Ordinal);
            Assert.NotNull(error.InnerException);
        }
        finally
        {
            await system.Terminate();
        }
    }
}
