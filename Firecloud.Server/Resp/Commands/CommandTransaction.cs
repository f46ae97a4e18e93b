// A transaction on one key uses the KeyCommitQueue. A transaction on several keys uses the protocol that is described in
// docs/internals/transactions.md. In both cases, the commands are evaluated again after a conflict.
//
// An evaluation never waits for memory, because other transactions may be waiting for its keys. If the responses outgrow their
// reservation, the transaction is aborted and retried with a larger one.
using System.Diagnostics;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Scripts;
using Firecloud.Server.Resp.Wire;
using static Firecloud.Server.Resp.Commands.Responses;

namespace Firecloud.Server.Resp.Commands;

/// <summary>Runs planned commands atomically.</summary>
/// <param name="call">The command that errors name.</param>
/// <param name="commands">The commands, whose keys have been authorized.</param>
/// <param name="watched">The keys that must not have changed, or null.</param>
internal sealed class CommandTransaction(CommandCall call, List<ITransactionCommand> commands, WatchedKeys? watched)
{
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
        var (keys, startedAt) = (CreateKeySet(), Stopwatch.GetTimestamp());
        var result = await RunWithReservationAsync(keys);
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

    private TransactionKeySet CreateKeySet() =>
        new(
            Server,
            commands.SelectMany(command => command.KeyUses).Concat(watched?.Keys.Select(key => (key, false, false)) ?? []),
            bytes => bytes <= MaxBytes && Connection.ChargeRetainedBytes(bytes)
        );

    private async Task<OperationResult> RunWithReservationAsync(TransactionKeySet keys)
    {
        if (Transaction.ValidateKeyCount(keys.Keys.Length) is { } tooMany)
            return tooMany;
        _wantedBytes = keys.EstimateReadBytes();
        if (_wantedBytes > MaxBytes)
            return CreateSizeRefusal("read", _wantedBytes);
        var priority = keys.Keys.Length > 1 ? Server.Transactions.CreatePriority() : 0;
        while (!NeedsReservation || await TryReserveAsync())
        {
            var running = keys.Keys switch
            {
                [] => RunWithoutKeysAsync(),
                [var only] => RunOnOneKeyAsync(only),
                _ => RunOnSeveralKeysAsync(keys, priority),
            };
            var result = await running.WaitAsync(Connection.Terminated).WaitAsync(Server.Stopping);
            if (!NeedsReservation || result.Reason != NoMemory.Reason)
                return result;
            keys = CreateKeySet(); // The aborted transaction may still be unlocking its keys.
        }
        return NoMemory;
    }

    private async Task<OperationResult> RunWithoutKeysAsync() =>
        await EvaluateAsync((_, _) => default, null) ?? KeyCommitQueue.Committed;

    private Task<OperationResult> RunOnOneKeyAsync(TransactionKey key) =>
        Server.KeyCommits.RunAsync(
            call.Session.Flow,
            key.Key,
            key.MayWrite,
            async (read, hasChanged, run) =>
                watched?.Find(key.Key) is not null && (hasChanged || watched.HasChanged(key.Key, read))
                    ? WatchedKeyChanged
                    : await EvaluateAsync(run, null),
            Connection.Terminated
        );

    private Task<OperationResult> RunOnSeveralKeysAsync(TransactionKeySet keys, long priority)
    {
        foreach (var key in keys.Keys)
            Connection.Cpu.CreditOperation(key.Key.Length);
        return Server.Transactions.RunAsync(
            keys.Keys,
            EvaluateOrAbortAsync,
            TimeSpan.FromMilliseconds(Server.Node.Settings.RequestTimeoutMs),
            call.Session.Flow,
            Connection.Terminated,
            priority,
            keys.OnRead,
            call.Session.MayWrite
        );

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
    /// <param name="keys">The keys of a transaction on several keys, or null.</param>
    /// <returns>The reason why the transaction must not commit, or null.</returns>
    private async Task<OperationResult?> EvaluateAsync(Func<Key, Operation, OperationResult> run, TransactionKeySet? keys)
    {
        _responseBytes = 0;
        for (var i = 0; i < commands.Count; i++)
        {
            try
            {
                _responseBytes += await commands[i].EvaluateAsync(run);
            }
            catch (ScriptStoppedException e)
            {
                return e.Result;
            }
            var bytes = _responseBytes;
            if (bytes > MaxBytes)
                return CreateSizeRefusal("return", bytes);
            var (readBytes, writtenBytes) = (keys?.Reads.Bytes ?? 0, keys?.WrittenBytes ?? 0);
            if (Server.Node.Limits.ValidateCommit((int)Math.Min(writtenBytes, int.MaxValue)) is { } error)
                return OperationResult.Refused(RefusalCode.BadRequest, $"{error} Nothing was written.");
            // Most responses refer to the values that were read, so these are not counted twice.
            if (!Connection.ChargeRetainedBytes(Math.Max(bytes, readBytes) + writtenBytes))
                throw new OperationCanceledException(); // The client has been evicted.
            if (bytes < ClientReservations.MinBytes || bytes <= _reservedBytes)
                continue;
            // Extrapolate from the results so far. If they outgrow the estimate, doubling keeps the number of waits small.
            _wantedBytes = Math.Min(MaxBytes, Math.Max(2 * _reservedBytes, bytes * commands.Count / (i + 1)));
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
