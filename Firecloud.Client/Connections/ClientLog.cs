using Firecloud.Common.Timing;
using Firecloud.Protocol.Model;
using Microsoft.Extensions.Logging;

namespace Firecloud.Client.Connections;

/// <summary>Logs the errors of a client, and each change in the availability of a node or of the quorum.</summary>
/// <param name="factory">The application's logger factory, or null to write only errors, to standard error.</param>
internal sealed partial class ClientLog(ILoggerFactory? factory)
{
    // In a cluster with several cells (replica groups), one cell can lack a quorum while operations on the others succeed. Log
    // the quorum as restored only after this time without a NoQuorum refusal, so that the log does not flap.
    private const int CellOutageEndsAfterMs = 10_000;

    private readonly ILogger? _logger = factory is null ? null : new GuardedLogger(factory.CreateLogger(ClientTelemetry.Name));

    // The last logged reachability of each member that the client has reached at least once.
    private readonly Dictionary<string, bool> _isReachable = [];
    private readonly Dictionary<int, bool> _isCellReachable = [];
    private volatile bool _hasNoQuorum;
    private bool _isHomeRemovalLogged;
    private long _lastNoQuorumMs;

    /// <summary>Gets a function that returns true if the cluster may have several cells (replica groups).</summary>
    public Func<bool>? HasCells { get; init; }

    /// <summary>Gets the clock that measures outages. Tests replace the clock.</summary>
    public TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>Logs an error that no operation reports to its caller. This method is thread-safe.</summary>
    public void ReportError(string message, Exception? cause = null)
    {
        if (_logger is null)
            Console.Error.WriteLine($"Firecloud: {message}");
        else
            LogError(_logger, cause, message);
    }

    /// <summary>Logs the loss or the return of the quorum if a result indicates it. This method is thread-safe.</summary>
    public void OnResult(in OperationResult result)
    {
        if (_logger is null)
            return;
        if (result.Reason == RefusalCode.NoQuorum)
        {
            Volatile.Write(ref _lastNoQuorumMs, Time.MonotonicMs());
            if (!Interlocked.Exchange(ref _hasNoQuorum, true))
                LogQuorumLost(_logger, result.VotesReachable, result.VotesNeeded);
        }
        else if (
            _hasNoQuorum
            && result.Kind == ResultKind.Done
            && MayEndOutage()
            && Interlocked.Exchange(ref _hasNoQuorum, false)
        )
            LogQuorumRestored(_logger);

        bool MayEndOutage() =>
            HasCells?.Invoke() != true || Time.MonotonicMs() - Volatile.Read(ref _lastNoQuorumMs) >= CellOutageEndsAfterMs;
    }

    /// <summary>Logs the cells whose reachability has changed. Only the client actor may call this method.</summary>
    public void OnCells(CellView cells)
    {
        if (_logger is null)
            return;
        foreach (var (cell, responsive) in cells.Responsive)
        {
            if (_isCellReachable.GetValueOrDefault(cell) == responsive.Count > 0)
                continue;
            _isCellReachable[cell] = responsive.Count > 0;
            if (_isCellReachable[cell])
                LogCellReachable(_logger, cell);
            else
                LogCellUnreachable(_logger, cell);
        }
        if (_isHomeRemovalLogged || cells.Placement.Map.LiveCells.Any(cell => cell.Id == cells.Placement.Cell))
            return;
        _isHomeRemovalLogged = true;
        LogHomeRemoved(_logger, cells.Placement.Cell);
    }

    /// <summary>Logs the members whose reachability has changed. Only the client actor may call this method.</summary>
    public void OnReachability(IReadOnlyList<Member> members, MemberSet reachable)
    {
        for (var i = 0; i < members.Count && _logger is not null; i++)
        {
            var node = members[i].ToString();
            var isReachable = reachable.Contains(i);
            if (members[i] == Member.Vacant || _isReachable.GetValueOrDefault(node) == isReachable)
                continue;
            _isReachable[node] = isReachable;
            if (isReachable)
                LogNodeReachable(_logger, node);
            else
                LogNodeUnreachable(_logger, node, reachable.Count);
        }
    }

    [LoggerMessage(1, LogLevel.Error, "{Message}")]
    private static partial void LogError(ILogger logger, Exception? cause, string message);

    [LoggerMessage(2, LogLevel.Information, "Connected to Firecloud node {Node}.")]
    private static partial void LogNodeReachable(ILogger logger, string node);

    [LoggerMessage(3, LogLevel.Warning, "Firecloud node {Node} is unreachable. The client can reach {NodeCount} other nodes.")]
    private static partial void LogNodeUnreachable(ILogger logger, string node, int nodeCount);

    [LoggerMessage(
        4,
        LogLevel.Error,
        "The Firecloud cluster has no quorum: {VotesReachable} votes are reachable, but {VotesNeeded} are required. "
            + "Operations are refused until enough nodes are reachable."
    )]
    private static partial void LogQuorumLost(ILogger logger, int votesReachable, int votesNeeded);

    [LoggerMessage(5, LogLevel.Information, "The Firecloud cluster has a quorum again.")]
    private static partial void LogQuorumRestored(ILogger logger);

    [LoggerMessage(6, LogLevel.Information, "Connected to Firecloud cell {Cell}.")]
    private static partial void LogCellReachable(ILogger logger, int cell);

    [LoggerMessage(
        7,
        LogLevel.Warning,
        "No member of Firecloud cell {Cell} is reachable. The keys of that cell are unavailable."
    )]
    private static partial void LogCellUnreachable(ILogger logger, int cell);

    [LoggerMessage(
        8,
        LogLevel.Warning,
        "Firecloud cell {Cell}, through which the client connected, has been removed. The client continues with the other cells. "
            + "Update the node addresses before the application restarts."
    )]
    private static partial void LogHomeRemoved(ILogger logger, int cell);

    // The client logs from its own actor and from the coordinator of an embedded node. An exception from a logging provider
    // would restart that actor and leave calls without a result.
    private sealed class GuardedLogger(ILogger logger) : ILogger
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel,
            EventId eventId,
            TState state,
            Exception? exception,
            Func<TState, Exception?, string> formatter
        )
        {
            try
            {
                if (logger.IsEnabled(logLevel))
                    logger.Log(logLevel, eventId, state, exception, formatter);
            }
            catch (Exception e)
            {
                Console.Error.WriteLine($"Firecloud: {formatter(state, exception)} (The logger failed: {e.Message})");
            }
        }
    }
}
