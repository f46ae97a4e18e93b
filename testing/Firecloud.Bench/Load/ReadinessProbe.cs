namespace Firecloud.Bench.Load;

/// <summary>Checks whether a store is serving by sending single puts.</summary>
internal sealed class ReadinessProbe : ICaller
{
    // Some stores bind each connection to one node, so four connections are needed to reach all nodes.
    private const int Connections = 4;
    private const int Key = 999_999_999; // The index of the probe key. No workload uses an index this high.

    private readonly TaskCompletionSource<bool> _done = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private ReadinessProbe() { }

    /// <summary>Sends one put on each of several connections in sequence. Returns false if any put fails.</summary>
    public static async Task<bool> IsServingAsync(IBenchmarkStore peer)
    {
        var connections = await peer.ConnectAsync(Connections, new Dataset(Workload.DefaultBytes));
        var succeeded = true;
        foreach (var connection in connections)
        {
            var probe = new ReadinessProbe();
            if (succeeded)
                connection.Send(new Call(probe) { Kind = Kind.Put, Key = Key });
            succeeded = succeeded && await probe._done.Task;
            await connection.DisposeAsync();
        }
        return succeeded;
    }

    public void OnCompleted(Call call, bool succeeded) => _done.TrySetResult(succeeded);
}
