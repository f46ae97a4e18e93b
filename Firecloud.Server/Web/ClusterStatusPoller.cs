using System.Text.Json;
using Akka.Actor;
using Firecloud.Actors.Access;
using Firecloud.Actors.Node;
using Firecloud.Actors.Settings;
using Firecloud.Client;
using Firecloud.Client.Calls;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Cluster;

namespace Firecloud.Server.Web;

/// <summary>A human-readable change in the status of a node, which the web UI shows in its event list.</summary>
/// <param name="AtMs">The time of the change, in Unix milliseconds.</param>
/// <param name="Node">The address (host:port) of the node whose status changed.</param>
/// <param name="Text">The description of the change.</param>
/// <param name="IsWarning">True if the change may require action by an operator.</param>
internal sealed record ClusterEvent(long AtMs, string Node, string Text, bool IsWarning);

/// <summary>
/// Polls the status of the members for the web UI and records status changes as events. While the UI is open, all members are
/// polled about once per second, regardless of the number of viewers. Otherwise only the local node is polled, so that its events
/// are still recorded. Client lists are omitted, because only administrators may see them.
/// </summary>
internal sealed class ClusterStatusPoller : IAsyncDisposable
{
    private const int MaxEvents = 100;
    private const int CacheDurationMs = 900;
    private static readonly TimeSpan StatusTimeout = TimeSpan.FromMilliseconds(700);

    private readonly FirecloudNode _node;
    private readonly NodeCalls _members;
    private readonly TimeProvider _time;
    private readonly LastBackupReader _lastBackup;
    private readonly CancellationTokenSource _stopping = new();
    private readonly SemaphoreSlim _gate = new(1);
    private readonly Dictionary<string, (long AtMs, NodeStatus? Status)> _lastStatuses = [];
    private ClusterEvent[] _events = []; // Ordered from newest to oldest.
    private readonly Task _localPolling;
    private readonly Dictionary<StatusView, byte[]> _snapshots = [];
    private long _snapshotTimeMs = long.MinValue / 2;

    public ClusterStatusPoller(FirecloudNode node, NodeCalls members, TimeProvider time)
    {
        _node = node;
        _members = members;
        _time = time;
        _lastBackup = new LastBackupReader(node, time);
        _localPolling = PollLocalNodeAsync();
    }

    /// <summary>Gets a token that is canceled when the HTTP server stops.</summary>
    public CancellationToken Stopping => _stopping.Token;

    private TimeSpan LocalPollInterval => TimeSpan.FromSeconds(_node.Settings.IsDevelopment ? 8 : 1);

    /// <summary>Returns the statuses of all members and the recent events as a single line of JSON.</summary>
    public async Task<byte[]> GetSnapshotAsync(Principal user)
    {
        await _gate.WaitAsync(_stopping.Token);
        try
        {
            if (_time.MonotonicMs() - _snapshotTimeMs < CacheDurationMs)
                return _snapshots[StatusFilter.GetView(user)];
            var members = _node
                .Configuration.Members.Where(m => m != Firecloud.Protocol.Model.Member.Vacant)
                .Select(m => $"{m}")
                .ToArray();
            var reading = _node.Service.Outage is null ? _lastBackup.RefreshAsync() : Task.CompletedTask;
            var statuses = await Task.WhenAll(members.Select(TryGetStatusAsync));
            await reading;
            for (var i = 0; i < members.Length; i++)
                RecordChanges(members[i], statuses[i]);
            foreach (var formerMember in _lastStatuses.Keys.Except(members).ToArray())
                _lastStatuses.Remove(formerMember);
            foreach (var view in Enum.GetValues<StatusView>())
                _snapshots[view] = JsonResponses.Serialize(json => Write(json, members, statuses, view));
            _snapshotTimeMs = _time.MonotonicMs();
            return _snapshots[StatusFilter.GetView(user)];
        }
        finally
        {
            _gate.Release();
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync();
        await _localPolling;
        _gate.Dispose();
        _stopping.Dispose();
    }

    private async Task PollLocalNodeAsync()
    {
        try
        {
            while (true)
            {
                await Task.Delay(LocalPollInterval, _time, Stopping);
                await _gate.WaitAsync(Stopping);
                try
                {
                    if (_time.MonotonicMs() - _snapshotTimeMs > CacheDurationMs)
                        RecordChanges($"{_node.Address}", await TryGetStatusAsync($"{_node.Address}"));
                }
                finally
                {
                    _gate.Release();
                }
            }
        }
        catch (OperationCanceledException)
        {
            // The server is stopping.
        }
    }

    private async Task<NodeStatus?> TryGetStatusAsync(string node)
    {
        try
        {
            return node == $"{_node.Address}"
                ? await _node.StatusAsync(StatusTimeout)
                : await _members.StatusAsync(node, StatusTimeout);
        }
        catch (Exception e) when (e is AskTimeoutException or FirecloudException or JsonException)
        {
            return null; // The node did not respond, or runs a version with an incompatible status format.
        }
    }

    private void RecordChanges(string node, NodeStatus? status)
    {
        var after = (_time.UnixMs(), status);
        if (
            _lastStatuses.TryGetValue(node, out var before)
            && StatusChanges.GetEvents(node, before, after).Reverse().ToArray() is [_, ..] added
        )
            _events = [.. added.Concat(_events).OrderByDescending(e => e.AtMs).Take(MaxEvents)];
        _lastStatuses[node] = after;
    }

    private void Write(Utf8JsonWriter json, string[] members, NodeStatus?[] statuses, StatusView view)
    {
        json.WriteNumber("node", _node.Settings.Self);
        json.WriteNumber("timeMs", _time.UnixMs());
        if (_lastBackup.UnixMs is { } lastBackupMs)
            json.WriteNumber("lastBackupMs", lastBackupMs);
        json.WriteStartArray("nodes");
        for (var i = 0; i < members.Length; i++)
        {
            json.WriteStartObject();
            json.WriteString("address", members[i]);
            json.WritePropertyName("status");
            if (statuses[i] is { } status)
                json.WriteRawValue((StatusFilter.Restrict(status, view) with { Clients = [] }).ToJsonLine());
            else
                json.WriteNullValue();
            json.WriteEndObject();
        }
        json.WriteEndArray();
        json.WriteStartArray("events");
        foreach (var clusterEvent in _events)
        {
            json.WriteStartObject();
            json.WriteNumber("atMs", clusterEvent.AtMs);
            json.WriteString("node", clusterEvent.Node);
            json.WriteString("text", clusterEvent.Text);
            json.WriteBoolean("isWarning", clusterEvent.IsWarning);
            json.WriteEndObject();
        }
        json.WriteEndArray();
    }
}
