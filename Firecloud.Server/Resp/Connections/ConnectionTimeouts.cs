using Firecloud.Common.Timing;
using Firecloud.Server.Resp.Execution;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Once per second, closes the Redis connections that have timed out, and samples the server's counters.</summary>
internal sealed class ConnectionTimeouts(ServerContext server, ClientTable clients, ClientAdmission admission) : IAsyncDisposable
{
    private static readonly TimeSpan TimeoutCheckInterval = TimeSpan.FromSeconds(1);

    private ITimer? _timer;
    private long _lastTimeoutCheckMs;

    public void Start()
    {
        _timer = server.Time.CreateTimer(_ => OnTimer(), null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        ScheduleTimeoutCheck();
    }

    public ValueTask DisposeAsync() => _timer?.DisposeAsync() ?? ValueTask.CompletedTask;

    private void OnTimer()
    {
        server.Counters.Sample(server.Time.MonotonicMs() - server.StartedMs, server.Node.Space.UsedBytes);
        server.Node.Counters.RedisClients = clients.Count;
        server.Node.Counters.RejectedConnections = server.Counters.Rejected;
        CloseTimedOutConnections();
        if (server.Node.LastingOutage is null)
            return;
        // Redis clients look for another server only when their connection ends. New connections stay open for a moment, so
        // that an operator can inspect the node.
        var cutoffMs = server.Time.MonotonicMs() - (long)TimeoutCheckInterval.TotalMilliseconds;
        foreach (var client in clients.Connections.Where(client => client.Session.ConnectedMs < cutoffMs))
            client.Drain();
    }

    // The timer is not periodic, because an overdue periodic timer fires twice in quick succession.
    private void ScheduleTimeoutCheck() => _timer?.Change(TimeoutCheckInterval, Timeout.InfiniteTimeSpan);

    private void CloseTimedOutConnections()
    {
        // Close only the connections that had timed out at the previous check, at least one interval ago. After a process
        // pause, this leaves time to read the commands that arrived during the pause.
        ScheduleTimeoutCheck();
        var nowMs = server.Time.MonotonicMs();
        var checkMs = Interlocked.Exchange(ref _lastTimeoutCheckMs, nowMs);
        foreach (var slot in admission.Limiter.CheckLoginTimeouts(checkMs - server.Settings.LoginTimeoutMs, nowMs))
            admission.CloseUnauthenticated(
                slot,
                $"the client did not log in within {server.Settings.LoginTimeoutMs} ms (firecloud.advanced.resp.login-timeout)"
            );
        if (server.Settings.IdleTimeoutMs == 0)
            return;
        foreach (
            var client in clients.Connections.Where(c =>
                c.IsWaiting && c.Session.LastActivityMs < checkMs - server.Settings.IdleTimeoutMs
            )
        )
        {
            if (!client.Notifications.IsListening)
                client.Abort(
                    $"The connection was idle for over {server.Settings.IdleTimeoutMs} ms (firecloud.resp.idle-timeout)."
                );
        }
    }
}
