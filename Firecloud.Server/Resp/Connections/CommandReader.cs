using System.Buffers;
using Firecloud.Server.Limits;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Execution;
using Firecloud.Server.Resp.Wire;
using Microsoft.AspNetCore.Connections;

namespace Firecloud.Server.Resp.Connections;

/// <summary>Parses the input of one client within that client's memory and processor time limits.</summary>
/// <remarks>
/// Input and output are reserved from separate pools, and a connection never waits for input memory while it holds output memory,
/// so connections cannot deadlock.
/// </remarks>
internal sealed class CommandReader(ClientInput input, ServerContext server, ClientAccount account)
{
    private const int MaxUnreservedCommands = 32;
    private const int MaxUnreservedKeys = 64;

    // A command with at most this many arguments counts toward MaxUnreservedCommands, but not toward MaxUnreservedKeys.
    private const int MaxShortArguments = 4;

    private readonly RespParser _parser = new(server.Settings.MaxQueryBytes, CommandTable.SizeRule);
    private readonly MemoryReservation _largeCommand = new(account, server.Memory.InputReservations);
    private readonly MemoryReservation _longPipeline = new(account, server.Memory.CommandReservations);
    private readonly MemoryReservation _manyKeys = new(account, server.Memory.KeyReservations);
    private long _keyBytes; // The memory of _manyKeys, which stays charged if slow commands outlast the reservation.
    private long _chargedBytes;
    private long _unparsedBytes;

    /// <summary>Gets the commands that <see cref="ParseAsync"/> has found.</summary>
    public List<(byte[][] Arguments, string? Rejection)> Commands { get; } = [];

    /// <summary>Gets the protocol error after which the connection must close, or null.</summary>
    public string? Error => _parser.Error;

    /// <summary>True if the client has sent an HTTP request. The commands that arrived with it were discarded.</summary>
    public bool IsHttp { get; private set; }

    /// <summary>True if more input had arrived behind the commands that were parsed last.</summary>
    public bool IsInPipeline => _unparsedBytes > 0 || _parser.IsInCommand;

    /// <summary>Waits until more input may be read. A large command is discarded if no memory becomes free for it.</summary>
    public async Task AdmitAsync()
    {
        account.ChargeRejectedInput(_parser.TakeDiscardedBytes());
        await account.PayDebtAsync();
        // A command that exceeds the whole memory limit gets no reservation, because its connection is evicted in any case.
        var bytes = _parser.ExpectedBytes;
        if (bytes < MemoryReservation.MinBytes || bytes > server.Settings.MemoryBytes || _largeCommand.IsActive)
            return;
        try
        {
            if (await _largeCommand.TryReplaceAsync(bytes))
                _largeCommand.BeginWaitForClient();
            else
                _parser.DiscardCommand(RespErrors.NoMemory);
        }
        catch (OperationCanceledException) when (account.IsEvicted)
        {
            // Ignore the cancellation. The next read returns immediately, and the client then receives the eviction error.
        }
    }

    /// <summary>Parses the result of a read, and returns true if the buffer may contain more commands.</summary>
    public async ValueTask<bool> ParseAsync(ReadOnlySequence<byte> buffer, bool isUnauthenticated)
    {
        var remaining = buffer;
        // Parse one command at a time before authentication, because a login changes the limits for the commands that follow.
        _parser.IsUnauthenticated = isUnauthenticated;
        var hasMore = Parse(ref remaining, isUnauthenticated ? 1 : Math.Min(MaxUnreservedCommands, server.Settings.MaxPipeline));
        var isLongPipeline = hasMore && Commands.Count == MaxUnreservedCommands && !remaining.IsEmpty;
        if (isLongPipeline)
        {
            // Reserve capacity before parsing the rest of a long pipeline. Many queued command objects would cause GC pauses that
            // make other members suspect this node. The wait needs no timeout, because a reservation lasts at most a second.
            var estimate = 1 + (Commands.Count * buffer.Length / (buffer.Length - remaining.Length));
            var count = (int)Math.Min(estimate, server.Settings.MaxPipeline);
            await _longPipeline.TryReplaceAsync(count, Timeout.InfiniteTimeSpan);
            _longPipeline.BeginWaitForClient();
            hasMore = Parse(ref remaining, count);
        }
        _unparsedBytes = remaining.Length;
        server.Counters.CountInput(buffer.Length - _unparsedBytes);
        if (!_largeCommand.IsActive)
            account.ChargeRead(buffer.Length - _unparsedBytes);
        else if (Commands.Count > 0)
            _largeCommand.EndWaitForClient();
        input.Advance(buffer, remaining, hasMore, isUnauthenticated);
        Charge(_unparsedBytes);
        if (!isUnauthenticated)
            await ReserveKeysAsync();
        return hasMore;
    }

    /// <summary>Waits for the memory that the keys of the parsed commands need while they run.</summary>
    public Task ReserveKeysAsync()
    {
        var keys = CountKeys();
        return keys > MaxUnreservedKeys ? ReserveKeysAsync(keys) : Task.CompletedTask;
    }

    /// <summary>Frees the reservations of a blocked client, which has no requests in progress.</summary>
    public void OnBlocked()
    {
        ReleaseReservations();
        _keyBytes = 0;
        Charge(_unparsedBytes);
    }

    /// <summary>Waits until a blocked client is woken or sends input, which is buffered.</summary>
    /// <exception cref="ConnectionAbortedException">The client has sent too much input.</exception>
    public async Task ReadAheadAsync()
    {
        await input.ReadAheadAsync();
        if (input.ReadAheadBytes > server.Settings.MaxQueryBytes)
        {
            throw new ConnectionAbortedException(
                $"The client sent {input.ReadAheadBytes} bytes while it was blocked, but the limit is "
                    + $"{server.Settings.MaxQueryBytes} (firecloud.advanced.resp.max-query-buffer). "
                    + "Use a separate connection for blocking commands."
            );
        }
        Charge(input.ReadAheadBytes);
        account.ChargeRead(0);
        await account.PayDebtAsync();
    }

    /// <summary>Awaits a task while buffering as much input as the memory limits allow.</summary>
    public Task<T> ReadAheadDuringAsync<T>(Task<T> pending) => input.ReadAheadDuringAsync(pending, TryBufferInput, stopped: null);

    /// <summary>Frees the parsed commands after they have run.</summary>
    public void Release()
    {
        _parser.Release();
        _keyBytes = 0;
        if (Commands.Count > 0)
            ReleaseReservations();
        Commands.Clear();
        Charge(Math.Max(_unparsedBytes, input.ReadAheadBytes));
    }

    public void ReleaseReservations()
    {
        _largeCommand.Release();
        _longPipeline.Release();
        _manyKeys.Release();
    }

    // Returns the number of keys that the parsed commands, except the short ones, can have in progress together.
    private int CountKeys()
    {
        var longArguments = 0;
        foreach (var (arguments, _) in Commands)
            longArguments += arguments.Length > MaxShortArguments ? arguments.Length : 0;
        if (longArguments <= MaxUnreservedKeys)
            return 0;
        var total = 0;
        var largest = 0;
        foreach (var (arguments, _) in Commands)
        {
            var spec = arguments.Length > MaxShortArguments ? CommandTable.Find(arguments[0]) : null;
            var keys = spec?.AcceptsArgumentCount(arguments.Length) == true ? spec.Keys.GetMaxCount(arguments) : 0;
            total += keys;
            largest = Math.Max(largest, keys);
        }
        // A batch runs as soon as it has max-pipeline operations.
        return Math.Min(total, server.Settings.MaxPipeline + largest);
    }

    // A key takes two bytes of input, but hundreds of bytes in the connection and in the gateway while its command runs.
    private async Task ReserveKeysAsync(int keys)
    {
        try
        {
            await _manyKeys.TryReplaceAsync((long)keys * RespRequest.EstimatedBytes, Timeout.InfiniteTimeSpan);
        }
        catch (OperationCanceledException) when (account.IsEvicted)
        {
            // Ignore the cancellation. The connection sends the eviction error instead of running the commands.
        }
        _keyBytes = _manyKeys.Amount;
        // The wait above needs no timeout, because slow commands lose their reservation after a second.
        _manyKeys.BeginWaitForClient();
        Charge(_unparsedBytes);
    }

    // Charges the client for its parsed and unparsed input, and returns false if the client has been evicted.
    private bool Charge(long unparsedBytes) =>
        account.SetUsage(ref _chargedBytes, unparsedBytes + _parser.RetainedBytes + _keyBytes);

    // No memory is reserved for read-ahead input, so buffer it only while the server is far below its memory limit.
    private bool TryBufferInput(long bytes) =>
        Charge(bytes) && bytes < server.Settings.MaxQueryBytes && server.Budget.Memory.Bytes < server.Settings.MemoryBytes / 4;

    // Returns true if the rest of the buffer may contain more commands.
    private bool Parse(ref ReadOnlySequence<byte> buffer, int maxCommands)
    {
        while (Commands.Count < maxCommands)
        {
            var status = _parser.TryRead(ref buffer, out var command);
            if (status != ParseStatus.Command)
                return status == ParseStatus.Skipped;
            Commands.Add((command, _parser.Rejection));
            if (!HttpGuard.IsHttp(command))
                continue;
            Commands.Clear();
            IsHttp = true;
            return false;
        }
        return true;
    }
}
