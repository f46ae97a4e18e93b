using Firecloud.Protocol.Model;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>Tests in-memory nodes whose records reach the memory limit.</summary>
public sealed class MemoryLimitTests(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    [Fact]
    public async Task Cluster_refuses_puts_at_the_memory_limit_and_resumes_after_a_delete()
    {
        await StartClusterAsync($"{FastAntiEntropy}\nfirecloud.storage.memory-limit = 1 MiB");
        var value = new string('v', 1 << 20);
        await PutAsync(0, "large", value);
        await AwaitAllStatusesAsync(s => s.Members.All(m => m.Full));

        await EventuallyAsync(async () => Assert.Equal(RefusalCode.DiskFull, (await SendAsync(1, "new", Put("v"))).Reason));
        await ExpectValueAsync(2, "large", value);

        await ExpectDoneAsync(3, "large", Operation.Delete());
        await EventuallyAsync(async () => Assert.Equal(ResultKind.Done, (await SendAsync(1, "new", Put("v"))).Kind));
    }
}
