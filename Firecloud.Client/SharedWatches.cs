using System.Collections.Concurrent;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client;

/// <summary>What the watches of one client share. Any thread.</summary>
/// <param name="nodes">Of that client.</param>
internal sealed class SharedWatches(NodeCalls nodes)
{
    private const int MostLocks = 32;

    private readonly Dictionary<(string Node, ulong Channel, long After), Task<object>> _underWay = [];

    /// <summary>One for each lock that is watched: a client may hold more locks than a node watches keys.</summary>
    public SemaphoreSlim LockPlaces { get; } = new(MostLocks);

    /// <summary>The watches that are stalled now, each with a message for the health check.</summary>
    public ConcurrentDictionary<StallMonitor, string> Stalled { get; } = [];

    /// <summary>Asks a node. Watches that have come equally far there wait for one answer.</summary>
    /// <inheritdoc cref="NodeCalls.AskAsync"/>
    public async Task<object> AskAsync(string node, WatchQuestion question, TimeSpan timeout, CancellationToken stop)
    {
        if (question.Channel != 0)
        {
            var answer = await Join(node, question, timeout, out var isOwn).WaitAsync(stop).ConfigureAwait(false);
            // What a node says to who begins rests on his own token.
            if (isOwn || answer is not WatchAnswer { Begins: true })
                return answer;
        }
        return await nodes.AskAsync(node, ActorNames.Clients, question, timeout, stop).ConfigureAwait(false);
    }

    private Task<object> Join(string node, WatchQuestion question, TimeSpan timeout, out bool isOwn)
    {
        var place = (node, question.Channel, question.After);
        lock (_underWay)
        {
            isOwn = !_underWay.TryGetValue(place, out var answer);
            return answer ?? (_underWay[place] = Task.Run(AskForAllAsync));
        }

        async Task<object> AskForAllAsync()
        {
            try
            {
                return await nodes.AskAsync(node, ActorNames.Clients, question, timeout).ConfigureAwait(false);
            }
            finally
            {
                lock (_underWay)
                    _underWay.Remove(place);
            }
        }
    }
}
