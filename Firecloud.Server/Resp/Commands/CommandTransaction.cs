// A transaction on one key takes no lock. It reads the key, evaluates the commands locally (see KeyTransaction), and writes the
// result on the condition that the key has not changed. A transaction on several keys uses the protocol that is described in
// docs/internals/transactions.md. In both cases, the commands are evaluated again after a conflict.
//
// Keys are never locked during a wait for memory. If the responses outgrow their reservation, a transaction on several keys is
// aborted and retried with a larger one.
using System.Diagnostics;
using Firecloud.Actors.Settings;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Wire;
using Firecloud.Transport.Timing;

namespace Firecloud.Server.Resp.Commands;

/// <summary>Runs planned commands atomically.</summary>
/// <param name="call">The command that errors name.</param>
/// <param name="commands">The commands, whose keys have been authorized.</param>
/// <param name="watched">The keys that must not have changed, or null.</param>
internal sealed class CommandTransaction(CommandCall call, List<PlannedCommand> commands, WatchedKeys? watched)
{
    private static readonly Operation GetWithExpiry = Operation.Get with { ReturnsExpiry = true };
    private static readonly OperationResult Committed = new(ResultKind.Done) { Outcome = Outcome.Applied };
    private static readonly OperationResult WatchedKeyChanged = new(ResultKind.Done) { Outcome = Outcome.NotMatched };
    private static readonly OperationResult NoMemory = OperationResult.Refused(RefusalCode.Busy, RespErrors.NoMemoryReason);

    private long _responseBytes;
    private long _reservedBytes;
    private long _wantedBytes; // The reservation that the transaction needs before it continues.

    private RespConnection Connection => call.Connection;

    private RespServer Server => call.Server;

    private long MaxBytes => Server.Settings.MaxOutputBytes;

    private bool NeedsReservation => _wantedBytes >= ClientReservations.MinBytes && _wantedBytes > _reservedBytes;

    /// <summary>Runs the transaction and sets the responses of its commands.</summary>
    /// <param name="reportedRequests">The number of requests that the metrics count for a transaction on several keys.</param>
    /// <returns>Null if the transaction committed. Otherwise, the response that replaces those of the commands.</returns>
    /// <exception cref="OperationCanceledException">The connection has ended, and the outcome is unknown.</exception>
    public async Task<ResponseWriter?> RunAsync(int reportedRequests)
    {
        var (keys, startedAt) = (new TransactionKeySet(Connection, GetKeyUses()), Stopwatch.GetTimestamp());
        if (keys.Keys.Length == 0)
            return null;
        var result = keys.Keys is [var only] ? await RunOnOneKeyAsync(only.Key) : await RunOnSeveralKeysAsync(keys);
        if (keys.Keys.Length > 1 && result.Reason != RefusalCode.BadRequest)
        {
            var kind = Array.Exists(keys.Keys, key => key.MayWrite) ? OperationKind.Update : OperationKind.Get;
            var request = CompletedRequest.From(kind, result, Stopwatch.GetElapsedTime(startedAt));
            for (var i = 0; i < reportedRequests; i++)
                Server.Node.Report(request);
        }
        Connection.ChargeRetainedBytes(_responseBytes);
        return result.Kind != ResultKind.Done ? Fail(RespErrors.FromResult(call.Spec.Name, result))
            : result.Outcome == Outcome.Applied ? null
            : writer => writer.NullArray();
    }

    private static ResponseWriter Fail(string error) => writer => writer.Error(error);

    private IEnumerable<(Key Key, bool MayWrite, bool NeedsValue)> GetKeyUses()
    {
        foreach (var command in commands)
        {
            foreach (var request in command.Requests)
                yield return (
                    request.Key,
                    !request.Operation.IsGet,
                    !request.Operation.IsBlind && !command.Call.Spec.IgnoresValues
                );
        }
        foreach (var key in watched?.Keys ?? [])
            yield return (key, false, false);
    }

    private async Task<OperationResult> RunOnOneKeyAsync(Key key)
    {
        var (settings, time) = (Server.Node.Settings, Server.Time);
        var startedMs = time.MonotonicMs();
        for (var current = await call.RunAsync(key, GetWithExpiry); ; )
        {
            if (current.Kind != ResultKind.Done)
                return current;
            if (watched?.HasChanged(key, current) == true)
                return WatchedKeyChanged;
            var transaction = new KeyTransaction(current);
            if (
                await EvaluateAsync((_, o) => transaction.Run(o, settings.Limits.MaxValueBytes, time.UnixMs()), null) is
                { } refusal
            )
                return refusal;
            if (transaction.CommitOperation is not { } write)
                return Committed;
            var written = await call.RunAsync(key, write);
            if (written.Kind != ResultKind.Done || written.Outcome == Outcome.Applied)
                return written;
            if (time.MonotonicMs() - startedMs > settings.RequestTimeoutMs)
                return OperationResult.Refused(
                    RefusalCode.TimedOut,
                    "the key kept changing because of concurrent writes. The transaction was not applied and can be retried."
                );
            current = written.ValueKnown ? written : await call.RunAsync(key, GetWithExpiry);
        }
    }

    private async Task<OperationResult> RunOnSeveralKeysAsync(TransactionKeySet keys)
    {
        if (Transaction.ValidateKeyCount(keys.Keys.Length) is { } tooMany)
            return tooMany;
        _wantedBytes = keys.EstimateReadBytes();
        if (_wantedBytes > MaxBytes)
            return CreateSizeRefusal("read", _wantedBytes);
        var (runner, timeout) = (Server.Transactions, TimeSpan.FromMilliseconds(Server.Node.Settings.RequestTimeoutMs));
        var priority = runner.CreatePriority();
        var mayLock = AccessPolicy.Authorize(call.Session.User, AccessLevel.Write) == AccessDecision.Allowed;
        while (!NeedsReservation || await TryReserveAsync())
        {
            foreach (var key in keys.Keys)
                Connection.Cpu.CreditOperation(key.Key.Length);
            var result = await runner
                .RunAsync(
                    keys.Keys,
                    EvaluateOrAbortAsync,
                    timeout,
                    call.Session.Flow,
                    Connection.Terminated,
                    priority,
                    keys.OnRead,
                    mayLock
                )
                .WaitAsync(Connection.Terminated)
                .WaitAsync(Server.Stopping);
            if (!NeedsReservation)
                return result;
            keys = new TransactionKeySet(Connection, GetKeyUses()); // The aborted transaction may still be unlocking its keys.
        }
        return NoMemory;

        async ValueTask EvaluateOrAbortAsync(Transaction transaction)
        {
            keys.BeginEvaluation();
            var abort =
                watched is not null && Array.Exists(keys.Keys, key => watched.HasChanged(key.Key, key.Read)) ? WatchedKeyChanged
                : keys.Reads.HasLostValue ? CreateSizeRefusal("read", Math.Max(keys.Reads.Bytes, MaxBytes + 1))
                : await EvaluateAsync(keys.Run, keys);
            if (abort is { } result)
                transaction.Abort(result);
        }
    }

    /// <summary>Sets the responses. They retain intermediate values, which are charged as they are created.</summary>
    /// <param name="run">Applies an operation to the transaction's copy of a key.</param>
    /// <param name="lockedKeys">The keys of a transaction that may hold locks, or null for a transaction on one key.</param>
    /// <returns>The reason why the transaction must not commit, or null.</returns>
    private async Task<OperationResult?> EvaluateAsync(Func<Key, Operation, OperationResult> run, TransactionKeySet? lockedKeys)
    {
        _responseBytes = 0;
        for (var i = 0; i < commands.Count; i++)
        {
            var bytes = _responseBytes += await commands[i].EvaluateAsync(run);
            if (bytes > MaxBytes)
                return CreateSizeRefusal("return", bytes);
            var (readBytes, writtenBytes) = (lockedKeys?.Reads.Bytes ?? 0, lockedKeys?.WrittenBytes ?? 0);
            if (Server.Node.Limits.ValidateCommit((int)Math.Min(writtenBytes, int.MaxValue)) is { } error)
                return OperationResult.Refused(RefusalCode.BadRequest, $"{error} Nothing was written.");
            // Most responses refer to the values that were read, so these are not counted twice.
            if (!Connection.ChargeRetainedBytes(Math.Max(bytes, readBytes) + writtenBytes))
                throw new OperationCanceledException(); // The client has been evicted.
            if (bytes < ClientReservations.MinBytes || bytes <= _reservedBytes)
                continue;
            // Extrapolate from the results so far. If they outgrow the estimate, doubling keeps the number of waits small.
            _wantedBytes = Math.Min(MaxBytes, Math.Max(2 * _reservedBytes, bytes * commands.Count / (i + 1)));
            if (lockedKeys is not null || !await TryReserveAsync())
                return NoMemory;
        }
        return null;
    }

    // The new reservation replaces that of the batch, whose values may still be in memory.
    private Task<bool> TryReserveAsync()
    {
        _reservedBytes = _wantedBytes;
        return Connection.Reservations.TryReserveOutputAsync(_reservedBytes + Connection.Batch.Bytes);
    }

    private OperationResult CreateSizeRefusal(string verb, long bytes) =>
        OperationResult.Refused(
            RefusalCode.BadRequest,
            $"The transaction would {verb} at least {bytes} bytes of values, but the limit per client is {MaxBytes} "
                + "(firecloud.resp.max-output). Nothing was written. Use fewer keys at a time."
        );
}
