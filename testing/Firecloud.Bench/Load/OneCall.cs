using Firecloud.Bench.Peers;

namespace Firecloud.Bench.Load;

/// <summary>One put, to see whether a store serves.</summary>
internal sealed class OneCall : ICaller
{
    private const int Connections = 4; // one to each node, where a connection is to a node
    private const int Key = 999_999_999; // beyond those of all loads

    private readonly TaskCompletionSource<bool> _done = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private OneCall() { }

    /// <summary>Puts by some connections, one after the other: false as soon as one put is not done.</summary>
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
