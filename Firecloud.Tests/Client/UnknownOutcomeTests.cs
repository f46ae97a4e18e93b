using Firecloud.Client;
using Xunit;
using static Firecloud.Tests.Client.ScriptedNode;

namespace Firecloud.Tests.Client;

/// <summary>Tests the operations that must avoid an unknown outcome.</summary>
public sealed class UnknownOutcomeTests : IAsyncLifetime
{
    private readonly ScriptedNode _node = new();

    public Task InitializeAsync() => Task.CompletedTask;

    public Task DisposeAsync() => _node.DisposeAsync().AsTask();

    [Fact]
    public async Task GetAndRenew_reads_the_key_if_the_outcome_of_the_renewal_is_unknown()
    {
        var reading = _node.Client.GetAndRenewAsync("k");
        await _node.RespondAsync(Unknown);
        Assert.True((await _node.RespondAsync(NotMatched("value"))).IsGet);
        Assert.Equal("value", (await reading)!.Text);
    }

    [Fact]
    public async Task Update_gives_each_write_the_full_timeout_and_is_refused_when_conflicts_outlast_it()
    {
        var updating = _node.Client.WithTimeout(TimeSpan.FromMilliseconds(50)).UpdateAsync("k", _ => EntryChange.Set("mine"));
        await _node.RespondAsync(NotMatched("theirs"));
        while (_node.NextAsync() is var next && await Task.WhenAny(next, updating) == next)
        {
            var write = await next;
            Assert.Equal(50, write.TimeoutMs);
            write.Complete(NotMatched("theirs"));
        }
        Assert.Equal(RefusalReason.TimedOut, (await Assert.ThrowsAsync<FirecloudRefusedException>(() => updating)).Reason);
    }
}
