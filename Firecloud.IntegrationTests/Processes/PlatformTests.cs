using Firecloud.TestSupport.Processes;
using Xunit;

namespace Firecloud.IntegrationTests.Processes;

[Collection("Exclusive"), Trait("Category", "Soak")]
public sealed class PlatformTests
{
    [ConditionalTheory(Needs.Emulators, Needs.Python, Needs.Redis)]
    [InlineData("win-x64")]
    [InlineData("linux-arm64")]
    [InlineData("linux-musl-x64")]
    public async Task Client_test_cluster_and_node_work_under_emulation(string platform)
    {
        var script = Path.Combine(Command.Root, "scripts", "platform-test.sh");
        var run = await DotnetSdk.RunInRepositoryAsync(Command.Program(script, platform));
        Assert.True(run.ExitCode == 0, $"{run}");
    }
}
