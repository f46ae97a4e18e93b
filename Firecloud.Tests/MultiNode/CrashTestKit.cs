using System.Globalization;
using Firecloud.TestSupport.Checker;
using Firecloud.TestSupport.Clients;
using Firecloud.TestSupport.Clusters;
using Xunit;
using Xunit.Abstractions;

namespace Firecloud.Tests.MultiNode;

/// <summary>The base class of scenarios that crash a node under load.</summary>
public abstract class CrashTestKit(ITestOutputHelper output) : MultiNodeTestKit(output)
{
    /// <summary>Checks that no increment is lost. The task hangs if a request waits for its timeout.</summary>
    private protected async Task<LoadResult> CrashOneAsync(int victim, int operations)
    {
        await StartClusterAsync();
        // Each node has two clients in its own ActorSystem and two that connect over UDP.
        var clients = Enumerable.Range(0, 16).Select(i => i < 8 ? LocalClient(i % 4) : RemoteClient(i % 4));
        var load = CreateLoad([.. clients.Select(client => client.WithTimeout(Polling.LongTimeout))]);
        var doneBeforeCrash = 0;

        var result = await load.RunAsync(() => load.BurstAsync(operations, async () =>
            {
                await CrashAsync(victim);
                doneBeforeCrash = load.History.Count(o => o.Response.Outcome == Outcome.Done);
            }));

        Assert.True(result.Done - doneBeforeCrash > 100, $"{result}; {doneBeforeCrash} operations completed before the crash");
        var counters = load.History.Where(o => o.Kind == OperationKind.Increment).ToLookup(o => o.Key, o => o.Response);
        Assert.NotEmpty(counters);
        foreach (var counter in counters)
        {
            var done = counter.Where(a => a.Outcome == Outcome.Done).Select(a => a.Number).ToList();
            var stored = TextOf(await ExpectDoneAsync(LiveNodes[0], counter.Key, Firecloud.Protocol.Model.Operation.Get));
            var total = int.Parse(stored ?? "0", CultureInfo.InvariantCulture);
            Assert.Distinct(done);
            Assert.InRange(total, done.Count, done.Count + counter.Count(a => a.Outcome == Outcome.Unknown));
        }
        return result;
    }
}
