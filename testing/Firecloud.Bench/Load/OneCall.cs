using Firecloud.Bench.Peers;

namespace Firecloud.Bench.Load;

/// <summary>Checks whether a store is serving by sending single puts.</summary>
internal sealed class OneCall : ICaller
{
    private const int Connections = 4; // For stores that connect to a single node, four connections reach every node.
    private const int Key = 999_999_999; // This key index is above the key range of every workload.

    private readonly TaskCompletionSource<bool> _done = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private OneCall() { }

    /// <summary>Sends one put on each of several connections in sequence. Returns false if any put fails.</summary>
    public static async Task<bool> IsDoneAsync(IPeer peer)
    {
        var connections = await peer.ConnectAsync(Connections, new Dataset(new Workload().Bytes));
        var done = true;
        foreach (var connection in connections)
        {
            var one = new OneCall();
            if (done)
                connection.Begin(new Call(one) { Kind = Kind.Put, Key = Key });
            done = done && await one._done.Task;
            await connection.DisposeAsync();
        }
        return done;
    }

    public void Ended(Call call, bool done) => _done.TrySetResult(done);
}
