using System.Text.Json;
using Akka.Actor;
using Firecloud.Actors.Node;
using Firecloud.Client;
using Firecloud.Protocol;
using Firecloud.Transport.Timing;

namespace Firecloud.Host.Web;

/// <summary>A human-readable change in the status of a node, which the web UI shows in its event list.</summary>
/// <param name="AtMs">The time at which the change was observed, in Unix milliseconds.</param>
/// <param name="Node">The address (host:port) of the node whose status changed.</param>
/// <param name="Text">The description of the change.</param>
/// <param name="IsBad">True if the change may require action by an operator.</param>
internal sealed record ClusterEvent(long AtMs, string Node, string Text, bool IsBad);

/// <summary>
/// Polls the status of the members for the web UI and records status changes as events. While the UI is open, all members are
/// polled about once per second, regardless of the number of viewers. Otherwise only the local node is polled, so that its events
/// are still recorded. Client lists are omitted, because only administrators may see them.
/// </summary>
internal sealed class ClusterWatch : IAsyncDisposable
{
    private const int MostEvents = 100;
    private const int FreshMs = 900;
    private static readonly TimeSpan Patience = TimeSpan.FromMilliseconds(700);
    private static readonly TimeSpan OwnInterval = TimeSpan.FromSeconds(1);

    private readonly FirecloudNode _node;
    private readonly FirecloudClient _client;
    private readonly CancellationTokenSource _stopping = new();
    private readonly SemaphoreSlim _turn = new(1);
    private readonly Dictionary<string, NodeStatus?> _last = [];
    private readonly LinkedList<ClusterEvent> _events = new(); // Ordered from newest to oldest.
    private readonly Task _own;
    private byte[] _answer = [];
    private long _answeredMs = long.MinValue / 2;

    public ClusterWatch(FirecloudNode node, FirecloudClient client)
    {
        (_node, _client) = (node, client);
        _own = WatchOwnAsync();
    }

    /// <summary>Gets a token that is canceled when the HTTP server stops.</summary>
    public CancellationToken Stopping => _stopping.Token;

    /// <summary>Returns the statuses of all members and the recent events as a single line of JSON.</summary>
    public async Task<byte[]> LookAsync()
    {
        await _turn.WaitAsync(_stopping.Token);
        try
        {
            if (_client.Time.MonotonicMs() - _answeredMs < FreshMs)
                return _answer;
            var members = _node.Configuration.Members.Where(m => m != Protocol.Member.Nobody).Select(m => $"{m}").ToArray();
            var statuses = await Task.WhenAll(members.Select(AskAsync));
            for (var i = 0; i < members.Length; i++)
                Note(members[i], statuses[i]);
            foreach (var gone in _last.Keys.Except(members).ToArray())
                _last.Remove(gone);
            (_answer, _answeredMs) = (Json.Bytes(json => Write(json, members, statuses)), _client.Time.MonotonicMs());
            return _answer;
        }
        finally
        {
            _turn.Release();
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync();
        await _own;
        _turn.Dispose();
        _stopping.Dispose();
    }

    private async Task WatchOwnAsync()
    {
        try
        {
            while (true)
            {
                await Task.Delay(OwnInterval, _client.Time, Stopping);
                await _turn.WaitAsync(Stopping);
                try
                {
                    if (_client.Time.MonotonicMs() - _answeredMs > FreshMs)
                        Note($"{_node.Address}", await AskAsync($"{_node.Address}"));
                }
                finally
                {
                    _turn.Release();
                }
            }
        }
        catch (OperationCanceledException)
        {
            // The server is stopping.
        }
    }

    private async Task<NodeStatus?> AskAsync(string node)
    {
        try
        {
            return node == $"{_node.Address}" ? await _node.StatusAsync(Patience) : await _client.StatusAsync(node, Patience);
        }
        catch (Exception e) when (e is AskTimeoutException or FirecloudException or JsonException)
        {
            return null; // The node did not respond, or runs a version with an incompatible status format.
        }
    }

    private void Note(string node, NodeStatus? status)
    {
        if (_last.TryGetValue(node, out var before))
        {
            var now = _client.Time.UnixMs();
            foreach (var (text, isBad) in StatusChanges.Between(before, status))
                _events.AddFirst(new ClusterEvent(now, node, text, isBad));
            while (_events.Count > MostEvents)
                _events.RemoveLast();
        }
        _last[node] = status;
    }

    private void Write(Utf8JsonWriter json, string[] members, NodeStatus?[] statuses)
    {
        json.WriteNumber("node", _node.Settings.Self);
        json.WriteNumber("timeMs", _client.Time.UnixMs());
        json.WriteStartArray("nodes");
        for (var i = 0; i < members.Length; i++)
        {
            json.WriteStartObject();
            json.WriteString("address", members[i]);
            json.WritePropertyName("status");
            if (statuses[i] is { } status)
                json.WriteRawValue((status with { Clients = [] }).ToLine());
            else
                json.WriteNullValue();
            json.WriteEndObject();
        }
        json.WriteEndArray();
        json.WriteStartArray("events");
        foreach (var each in _events)
        {
            json.WriteStartObject();
            json.WriteNumber("atMs", each.AtMs);
            json.WriteString("node", each.Node);
            json.WriteString("text", each.Text);
            json.WriteBoolean("isBad", each.IsBad);
            json.WriteEndObject();
        }
        json.WriteEndArray();
    }
}
