namespace Firecloud.Server.Resp.Execution;

/// <summary>The statistics of the Redis protocol server, which the INFO command reports.</summary>
internal sealed class RespCounters
{
    private int _blockedClients;
    private long _connections;
    private long _commands;
    private long _rejected;
    private long _protocolErrors;
    private long _output;
    private long _evicted;
    private long _input;
    private long _scriptCalls;
    private long _scriptRuns;
    private long _sampledCommands;
    private long _sampledMs;

    /// <summary>Gets the rate of commands between the last two samples.</summary>
    public long CommandsPerSecond { get; private set; }

    /// <summary>Gets the largest size of the managed heap in any sample, in bytes.</summary>
    public long PeakMemoryBytes { get; private set; }

    /// <summary>Gets the total number of bytes received from clients.</summary>
    public long Input => Interlocked.Read(ref _input);

    /// <summary>Gets the total number of accepted connections.</summary>
    public long Connections => Interlocked.Read(ref _connections);

    /// <summary>Gets the total number of commands received, including invalid commands.</summary>
    public long Commands => Interlocked.Read(ref _commands);

    /// <summary>Gets the total number of rejected connections.</summary>
    public long Rejected => Interlocked.Read(ref _rejected);

    /// <summary>Gets the number of connections that were closed because of a protocol error.</summary>
    public long ProtocolErrors => Interlocked.Read(ref _protocolErrors);

    /// <summary>Gets the total number of bytes written to clients.</summary>
    public long Output => Interlocked.Read(ref _output);

    /// <summary>
    /// Gets the number of clients that were disconnected because the memory limit for all clients was exceeded.
    /// </summary>
    public long Evicted => Interlocked.Read(ref _evicted);

    /// <summary>Gets the total number of calls of EVAL and its variants.</summary>
    public long ScriptCalls => Interlocked.Read(ref _scriptCalls);

    /// <summary>Gets the total number of script runs, including those that were discarded.</summary>
    public long ScriptRuns => Interlocked.Read(ref _scriptRuns);

    /// <summary>Gets the number of connections that are waiting in a blocking command.</summary>
    public int BlockedClients => Volatile.Read(ref _blockedClients);

    /// <summary>Updates the rate and the peak. Only the server's timer calls this method.</summary>
    public void Sample(long uptimeMs, long usedBytes)
    {
        var commands = Commands;
        CommandsPerSecond = (commands - _sampledCommands) * 1000 / Math.Max(1, uptimeMs - _sampledMs);
        PeakMemoryBytes = Math.Max(PeakMemoryBytes, usedBytes);
        _sampledCommands = commands;
        _sampledMs = uptimeMs;
    }

    public void CountInput(long bytes) => Interlocked.Add(ref _input, bytes);

    public void AddBlockedClients(int count) => Interlocked.Add(ref _blockedClients, count);

    public void CountConnection() => Interlocked.Increment(ref _connections);

    public void CountCommands(int count) => Interlocked.Add(ref _commands, count);

    public void CountRejected() => Interlocked.Increment(ref _rejected);

    public void CountProtocolError() => Interlocked.Increment(ref _protocolErrors);

    public void CountOutput(long bytes) => Interlocked.Add(ref _output, bytes);

    public void CountScriptCall() => Interlocked.Increment(ref _scriptCalls);

    public void CountScriptRun() => Interlocked.Increment(ref _scriptRuns);

    public void CountEvicted() => Interlocked.Increment(ref _evicted);
}
