// Transactions are limited to a single key and use optimistic concurrency. The commands between MULTI and EXEC are queued in the
// session. EXEC reads the key, evaluates the commands locally (see KeyTransaction), and writes the result on the condition that
// the key has not changed. If the key has changed, EXEC evaluates the commands again.
using System.Diagnostics;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Wire;
using Firecloud.Transport.Timing;

namespace Firecloud.Server.Resp.Commands;

/// <summary>A key that a client has watched with the Redis WATCH command. EXEC aborts if the key has changed.</summary>
/// <param name="Key">The watched key.</param>
/// <param name="Version">
/// The version that WATCH read. The value is <see cref="RecordVersion.None"/> if the key did not exist, or null if WATCH failed.
/// </param>
internal sealed record WatchedKey(Key Key, RecordVersion? Version);

/// <summary>The commands that a client has queued between MULTI and EXEC.</summary>
internal sealed class QueuedCommands
{
    // A placeholder definition that is passed to the audit log when a command is queued. The placeholder has no write or admin
    // flag, so the command is not audited until EXEC runs it.
    private static readonly CommandSpec Queued = new("QUEUED", -1, CommandFlags.None) { Summary = "", Group = "" };

    private readonly List<CommandCall> _calls = [];
    private long _bytes;

    /// <summary>Gets the number of queued commands.</summary>
    public int Count => _calls.Count;

    /// <summary>Gets the queued commands in the order in which the client sent them.</summary>
    public IReadOnlyList<CommandCall> Calls => _calls;

    /// <summary>Gets the single key that the transaction accesses, or null if no queued command has a key.</summary>
    public byte[]? Key { get; private set; }

    /// <summary>True if a command was rejected while queuing, in which case EXEC aborts the transaction.</summary>
    public bool IsRefused { get; private set; }

    /// <summary>Queues a command, or marks the transaction as failed if the command is not allowed.</summary>
    /// <param name="call">The command to queue.</param>
    /// <param name="error">
    /// The error that the caller found when it validated the command, or null if the command is valid.
    /// </param>
    /// <returns>The call to audit and the immediate response, which is QUEUED or an error.</returns>
    public (CommandCall Call, ResponseWriter Response) Add(CommandCall call, string? error)
    {
        error ??= GetRejectionReason(call);
        if (error is not null)
        {
            Refuse(call);
            return (call, writer => writer.Error(error));
        }
        if (!IsRefused)
            _calls.Add(call);
        call.Connection.ChargeQueuedBytes(IsRefused ? Key?.Length ?? 0 : _bytes);
        return (call with { Spec = Queued }, writer => writer.Simple("QUEUED"));
    }

    private string? GetRejectionReason(CommandCall call)
    {
        var (spec, settings) = (call.Spec, call.Server.Settings);
        if (spec.Plan is null || call.IsAdmin || spec.Group is "firecloud" or UnsupportedCommands.Group)
            return $"ERR {spec.Name} is not allowed inside a transaction.";
        foreach (var key in spec.Keys.GetKeys(call.Arguments))
        {
            Key ??= key;
            if (!Key.AsSpan().SequenceEqual(key))
                return $"ERR {spec.Name} uses the key '{RespErrors.Excerpt(key)}', but the transaction already uses '{RespErrors.Excerpt(Key)}'. Firecloud transactions are limited to one key. Store data that must change atomically in one value or one hash.";
        }
        _bytes += call.Arguments.Sum(a => (long)a.Length + RespParser.ArgumentOverheadBytes);
        return _calls.Count >= settings.MaxPipeline
                ? $"ERR A transaction can contain at most {settings.MaxPipeline} commands (firecloud.resp.max-pipeline)."
            : _bytes > settings.MaxQueryBytes
                ? $"ERR A transaction can contain at most {settings.MaxQueryBytes} bytes (firecloud.resp.max-query-buffer)."
            : null;
    }

    private void Refuse(CommandCall call)
    {
        IsRefused = true;
        _calls.Clear();
        call.Connection.ChargeQueuedBytes(Key?.Length ?? 0);
    }
}

/// <summary>Implements the Redis commands MULTI, EXEC, DISCARD, WATCH and UNWATCH for single-key transactions.</summary>
internal static class TransactionCommands
{
    private const string Group = "transactions";
    private static readonly Operation GetWithExpiry = Operation.Get with { ReturnsExpiry = true };

    public static readonly CommandSpec[] All =
    [
        new("MULTI", 1, CommandFlags.Fast)
        {
            Group = Group,
            Since = "1.2.0",
            Summary = "Starts a transaction. Subsequent commands are queued, and EXEC runs them atomically.",
            Differences =
                "All commands in a transaction must use the same key. A command with a different key is refused, and EXEC then aborts the transaction. Multi-step commands "
                + "(SCAN, COPY), scripts and FIRECLOUD.* commands are refused in the same way.",
            Plan = Multi,
        },
        // EXEC has no flags, because permissions are checked for each queued command.
        new("EXEC", 1, CommandFlags.None)
        {
            Group = Group,
            Since = "1.2.0",
            Summary = "Runs the queued commands and returns their responses. Returns null if the watched key has changed.",
            Differences = "A transaction is limited to one key.",
            Atomicity =
                "The entire transaction is atomic, so other clients see the key either before or after it. An UNKNOWN error means that either all of the commands or none of them were applied.",
            Run = async call =>
            {
                try
                {
                    return await ExecuteAsync(call);
                }
                finally
                {
                    call.Connection.ChargeQueuedBytes(0);
                }
            },
        },
        new("DISCARD", 1, CommandFlags.Fast)
        {
            Group = Group,
            Since = "2.0.0",
            Summary = "Discards the queued commands and ends the transaction.",
            Plan = call => call.Session.Transaction is null ? Fail("ERR DISCARD without MULTI") : Discard(call),
        },
        new("WATCH", -2, CommandFlags.ReadOnly | CommandFlags.Fast)
        {
            Syntax = "key",
            Group = Group,
            Since = "2.2.0",
            Keys = KeyPositions.All,
            Summary = "Watches a key, so that the next EXEC aborts if the key has changed.",
            Atomicity = "Atomic, because the command accepts only one key.",
            Differences =
                "Only one key can be watched at a time. A key that is missing at both WATCH and EXEC counts as unchanged, even if it existed in between.",
            Plan = Watch,
        },
        new("UNWATCH", 1, CommandFlags.Fast)
        {
            Group = Group,
            Since = "2.2.0",
            Summary = "Stops watching the key that WATCH registered.",
            Plan = call => Unwatch(call.Session),
        },
    ];

    /// <summary>Returns true if the command runs immediately inside a transaction instead of being queued.</summary>
    public static bool BypassesQueue(CommandSpec spec) =>
        spec.Name is "MULTI" or "EXEC" or "DISCARD" or "WATCH" or "RESET" or "QUIT";

    /// <summary>Discards the session's transaction, if there is one, and clears the watched key.</summary>
    public static ResponseWriter Discard(CommandCall call)
    {
        call.Session.Transaction = null;
        call.Connection.ChargeQueuedBytes(0);
        return Unwatch(call.Session);
    }

    private static ResponseWriter Multi(CommandCall call)
    {
        if (call.Session.Transaction is not null)
            return Fail("ERR MULTI calls can not be nested");
        call.Session.Transaction = new QueuedCommands();
        return writer => writer.Ok();
    }

    // Clears the watched key when the response is written, not when the command is parsed. WATCH does the same, so pipelined
    // WATCH and UNWATCH commands take effect in order.
    private static ResponseWriter Unwatch(RespSession session) =>
        writer =>
        {
            session.Watched = null;
            writer.Ok();
        };

    private static ResponseWriter Watch(CommandCall call)
    {
        var session = call.Session;
        if (session.Transaction is not null)
            return Fail("ERR WATCH inside MULTI is not allowed");
        var get = call.Submit(call[1], Operation.Get);
        return writer =>
        {
            var isDifferentKey = session.Watched is { } previous && previous.Key != get.Key;
            if (isDifferentKey || call.Arguments.Skip(2).Any(key => !key.AsSpan().SequenceEqual(call[1])))
            {
                session.Watched = new WatchedKey(get.Key, null);
                writer.Error(
                    "ERR Firecloud cannot WATCH more than one key at a time. The next EXEC will abort unless you send UNWATCH first."
                );
            }
            else if (get.Failure is { } error)
            {
                session.Watched = new WatchedKey(get.Key, null);
                writer.Error(error);
            }
            else
            {
                // If the key is already watched, keep the version from the first WATCH.
                session.Watched ??= new WatchedKey(get.Key, get.Result.Version);
                writer.Ok();
            }
        };
    }

    private static async Task<ResponseWriter> ExecuteAsync(CommandCall call)
    {
        var (session, settings) = (call.Session, call.Server.Node.Settings);
        var (transaction, watched) = (session.Transaction, session.Watched);
        if (transaction is null)
            return Fail("ERR EXEC without MULTI");
        (session.Transaction, session.Watched, session.Executing) = (null, null, transaction.Calls);
        if (transaction.IsRefused)
            return Fail("EXECABORT Transaction discarded because of previous errors.");
        if (watched is { Version: null })
            return Fail("EXECABORT Transaction discarded because WATCH failed.");
        var (commands, cpu) = (new List<PlannedCommand>(), call.Connection.Cpu);
        foreach (var queued in transaction.Calls)
        {
            if (cpu.MustWait(queued) && !await cpu.TakeTurn(canRefuse: false))
                throw new OperationCanceledException();
            var startedAt = Stopwatch.GetTimestamp();
            commands.Add(new PlannedCommand(queued));
            cpu.Charge(startedAt);
        }
        var key = commands.SelectMany(c => c.Requests).FirstOrDefault()?.Key ?? watched?.Key;
        if (key is { } transactionKey && watched is not null && transactionKey != watched.Key)
            return Fail("EXECABORT Transaction discarded because its key differs from the watched key.");
        var abortResponse = key is { } targetKey ? await CommitAsync(call, targetKey, commands, watched?.Version) : null;
        return abortResponse ?? (writer => WriteResponses(writer, call.Connection, commands));
    }

    /// <summary>Runs the operations of a transaction atomically and sets the results of their requests.</summary>
    /// <param name="call">The EXEC command.</param>
    /// <param name="key">The key that all of the operations use.</param>
    /// <param name="commands">The queued commands.</param>
    /// <param name="watchedVersion">The version that the key must have, or null if the key is not watched.</param>
    /// <returns>
    /// Null if the transaction committed. Otherwise, the response that EXEC returns instead of the individual results.
    /// </returns>
    private static async Task<ResponseWriter?> CommitAsync(
        CommandCall call,
        Key key,
        List<PlannedCommand> commands,
        RecordVersion? watchedVersion
    )
    {
        var (node, time) = (call.Server.Node, call.Server.Time);
        var startedMs = time.MonotonicMs();
        for (var current = await call.RunAsync(key, GetWithExpiry); ; )
        {
            if (current.Kind != ResultKind.Done)
                return Fail(RespErrors.FromResult("EXEC", current));
            if (watchedVersion is { } version && version != current.Version)
                return writer => writer.NullArray();
            var transaction = new KeyTransaction(current);
            if (await EvaluateAsync(call, transaction, commands) is { } error)
                return Fail(error);
            if (transaction.CommitOperation is not { } write)
                return null;
            var written = await call.RunAsync(key, write);
            if (written is { Kind: ResultKind.Done, Outcome: Outcome.Applied })
                return null;
            if (written.Kind != ResultKind.Done)
                return Fail(RespErrors.FromResult("EXEC", written)); // The write was refused, or its outcome is unknown.
            if (time.MonotonicMs() - startedMs > node.Settings.RequestTimeoutMs)
                return Fail(
                    "TIMEDOUT EXEC: the key kept changing because of concurrent writes. The transaction was not applied and can be retried."
                );
            current = written is { Kind: ResultKind.Done, ValueKnown: false } ? await call.RunAsync(key, GetWithExpiry) : written;
        }
    }

    // Sets the results of the requests, or returns an error. The results retain intermediate values, which are charged as they
    // are created.
    private static async Task<string?> EvaluateAsync(CommandCall call, KeyTransaction transaction, List<PlannedCommand> commands)
    {
        var (connection, bytes, reservedBytes, evaluated) = (call.Connection, 0L, 0L, 0);
        var (maxValueBytes, maxBytes) = (call.Server.Node.Settings.Limits.MaxValueBytes, call.Server.Settings.MaxOutputBytes);
        foreach (var command in commands)
        {
            foreach (var request in command.Requests)
            {
                if (connection.Cpu.IsExhausted && !await connection.Cpu.TakeTurn(canRefuse: false))
                    throw new OperationCanceledException();
                var startedAt = Stopwatch.GetTimestamp();
                request.SetResult(transaction.Run(request.Operation, maxValueBytes, call.Server.Time.UnixMs()));
                if (request == command.Requests[^1])
                    bytes += command.PrepareResponse();
                connection.Cpu.Charge(startedAt);
            }
            if (bytes > maxBytes)
                return $"ERR EXEC would return at least {bytes} bytes of values, but the limit per client is {maxBytes} (firecloud.resp.max-output). The transaction was not applied.";
            if (!connection.ChargeRetainedBytes(bytes))
                return RespErrors.Evicted;
            evaluated++;
            if (bytes < ClientReservations.MinBytes || bytes <= reservedBytes)
                continue;
            // Extrapolate from the results so far. If they outgrow the estimate, doubling keeps the number of waits small.
            reservedBytes = Math.Min(maxBytes, Math.Max(2 * reservedBytes, bytes * commands.Count / evaluated));
            if (!await connection.Reservations.TryReserveOutputAsync(reservedBytes))
                return RespErrors.NoMemory;
        }
        return null;
    }

    private static void WriteResponses(RespWriter writer, RespConnection connection, List<PlannedCommand> commands)
    {
        connection.Session.Executing = null;
        writer.Array(commands.Count);
        connection.AddElements(commands.ConvertAll(command => (command.Call, command.Response)));
    }

    private static ResponseWriter Fail(string error) => writer => writer.Error(error);
}
