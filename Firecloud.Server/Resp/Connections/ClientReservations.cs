using System.Buffers;
using Firecloud.Actors.Shared;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Connections;

/// <summary>
/// The memory reservations of one connection. Input and output use separate pools, and a connection never waits for input memory
/// while it holds output memory, so connections cannot deadlock.
/// </summary>
/// <param name="server">The server that owns the pools.</param>
/// <param name="session">The session whose flow is charged.</param>
/// <param name="terminated">A token that ends a wait with an <see cref="OperationCanceledException"/>.</param>
internal sealed class ClientReservations(RespServer server, RespSession session, CancellationToken terminated)
{
    /// <summary>The size from which a buffer needs a reservation, in bytes.</summary>
    public const int MinBytes = 64 * 1024;

    private MemoryReservation? _commands;
    private MemoryReservation? _output;
    private bool _isClosed;

    /// <summary>Gets the number of pipelined commands that the connection may parse without a reservation.</summary>
    public int MaxUnreservedCommands => Math.Min(32, server.Settings.MaxPipeline);

    /// <summary>Gets the reservation for the command that is being received or executed, if there is one.</summary>
    public MemoryReservation? Input { get; private set; }

    /// <summary>Gets the reservation for the values that are being read or sent, if there is one.</summary>
    public MemoryReservation? Output => Volatile.Read(ref _output);

    /// <summary>
    /// Returns true if the parser's partial command needs a reservation. A command that exceeds the whole memory limit gets none,
    /// because its connection is evicted in any case.
    /// </summary>
    public bool MustReserveInput(RespParser parser) =>
        parser.ExpectedBytes >= MinBytes && Input is null && parser.ExpectedBytes <= server.Settings.MemoryBytes;

    /// <summary>Reserves memory for the parser's partial command, or makes the parser discard it after a timeout.</summary>
    public async Task ReserveInputAsync(RespParser parser)
    {
        Input = await ReserveAsync(server.InputReservations, parser.ExpectedBytes);
        Input?.BeginWaitForClient();
        if (Input is null)
            parser.DiscardCommand(RespErrors.NoMemory);
    }

    /// <summary>
    /// Waits until the connection may parse the rest of a long pipeline, and returns the maximum number of commands to parse.
    /// </summary>
    /// <remarks>
    /// Parsed commands that wait in the gateway survive garbage collections, and the resulting pauses make the other members
    /// suspect this node. The commands therefore wait as unparsed bytes. The wait needs no timeout, because a reservation lasts
    /// at most a second.
    /// </remarks>
    /// <param name="parsedCount">The number of commands that have been parsed.</param>
    /// <param name="input">The buffered input, including the parsed commands.</param>
    /// <param name="unparsed">The part of the input that has not been parsed.</param>
    public async Task<int> ReserveCommandsAsync(int parsedCount, ReadOnlySequence<byte> input, ReadOnlySequence<byte> unparsed)
    {
        var estimate = 1 + (parsedCount * input.Length / (input.Length - unparsed.Length));
        var count = (int)Math.Min(estimate, server.Settings.MaxPipeline);
        _commands = await ReserveAsync(server.CommandReservations, count, Timeout.InfiniteTimeSpan);
        _commands!.BeginWaitForClient();
        return count;
    }

    /// <summary>Replaces the output reservation. Returns false after the request timeout or <see cref="Close"/>.</summary>
    public async Task<bool> TryReserveOutputAsync(long bytes)
    {
        ReleaseOutput();
        Interlocked.Exchange(ref _output, await ReserveAsync(server.OutputReservations, bytes));
        // A command of an evicted client can still be running on another thread after the connection has ended.
        if (Volatile.Read(ref _isClosed))
            ReleaseOutput();
        return Output is not null;
    }

    public void ReleaseInput()
    {
        Input?.Dispose();
        _commands?.Dispose();
        (Input, _commands) = (null, null);
    }

    public void ReleaseOutput()
    {
        if (Output is not null)
            Interlocked.Exchange(ref _output, null)?.Dispose();
    }

    /// <summary>Releases both reservations, and any output reservation that is granted later.</summary>
    public void Close()
    {
        Interlocked.Exchange(ref _isClosed, true);
        ReleaseInput();
        ReleaseOutput();
    }

    private async Task<MemoryReservation?> ReserveAsync(FairSemaphore pool, long bytes, TimeSpan? timeout = null)
    {
        var flow = session.Flow;
        timeout ??= TimeSpan.FromMilliseconds(server.Node.Settings.RequestTimeoutMs);
        bytes = Math.Min(bytes, pool.Capacity / 2);
        return await pool.TryAcquireAsync(flow, bytes, timeout.Value, terminated)
            ? new MemoryReservation(pool, flow.Principal, bytes, server.Time)
            : null;
    }
}
