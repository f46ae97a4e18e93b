using Firecloud.Client.Backup;
using Firecloud.Protocol;
using Firecloud.Protocol.Wire;

namespace Firecloud.Client;

/// <summary>
/// Asks questions that any node can answer. The first of them answers as long as it can; any other goes on where it stopped.
/// </summary>
/// <param name="client">The client.</param>
/// <param name="answerTime">How long one node has.</param>
internal sealed class AnyNode(FirecloudClient client, TimeSpan answerTime)
{
    private static readonly TimeSpan Pause = TimeSpan.FromMilliseconds(200);

    private readonly Queue<string> _nodes = new();
    private string _why = "";

    /// <summary>Asks until a node answers.</summary>
    /// <param name="question">The question.</param>
    /// <param name="patience">For how long.</param>
    /// <param name="stop">Ends it.</param>
    /// <exception cref="FirecloudException">None did.</exception>
    public async Task<T> AskAsync<T>(object question, TimeSpan patience, CancellationToken stop)
    {
        for (var clock = System.Diagnostics.Stopwatch.StartNew(); ; _nodes.TryDequeue(out _))
        {
            if (!client.IsOpen)
                throw new FirecloudException("The client was closed.");
            try
            {
                if (_nodes.Count == 0)
                    await FindAsync(question, stop).ConfigureAwait(false);
                var asking = question is WatchQuestion watch
                    ? client.Watches.AskAsync(_nodes.Peek(), watch, answerTime, stop)
                    : client.Nodes.AskAsync(_nodes.Peek(), ActorNames.Clients, question, answerTime, stop);
                var answer = await asking.ConfigureAwait(false);
                if (answer is T expected)
                {
                    (_why, client.Nodes.Preferred) = ("", _nodes.Peek());
                    return expected;
                }
                _why = (answer as AdminReply)?.Message ?? $"{_nodes.Peek()} gave another answer; is it of another version?";
            }
            catch (FirecloudException e) when (client.IsOpen)
            {
                _why = e.Message;
            }
            if (_nodes.TryPeek(out var failed) && client.Nodes.Preferred == failed)
                client.Nodes.Preferred = null;
            if (clock.Elapsed > patience)
                throw new FirecloudException($"No node answers this. {_why}");
        }
    }

    private async Task FindAsync(object question, CancellationToken stop)
    {
        if (_why.Length > 0)
            await Task.Delay(Pause, stop).ConfigureAwait(false);
        var view = await ClusterView.AskAsync(client, stop).ConfigureAwait(false);
        if (question is WatchQuestion { Prefix.Length: var length } && length > view.Limits.Key)
            throw new ArgumentException($"The key or prefix has {length} bytes; keys have at most {view.Limits.Key}.");
        var nodes = view.Configuration.Members.Where(m => m != Member.Nobody).Select(m => $"{m}").ToArray();
        Random.Shared.Shuffle(nodes);
        var preferred = client.Nodes.Preferred ??= nodes[0];
        foreach (var node in nodes.OrderBy(n => n != preferred))
            _nodes.Enqueue(node);
    }
}
