// A script runs as a transaction on its declared keys. If it uses another key, the attempt is abandoned, and a trial run that
// reads keys on demand finds the keys that it needs. The trial run sees no consistent state, so only its keys are used.
using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Connections;
using Firecloud.Server.Resp.Wire;
using Firecloud.Transport.Timing;

namespace Firecloud.Server.Resp.Scripts;

/// <summary>Runs a script outside MULTI atomically. Several scripts of one connection can run concurrently.</summary>
/// <param name="invocation">The script and its arguments.</param>
internal sealed class ScriptTransaction(ScriptInvocation invocation)
{
    private static readonly OperationResult NeedsOtherKeys = new(ResultKind.Done) { Outcome = Outcome.Conflict };

    private HashSet<Key> _keys = invocation.DeclaredKeys;
    private OperationResult _result;
    private long _readBytes;
    private long _retainedBytes;

    private RespConnection Connection => invocation.Call.Connection;

    private RespServer Server => Connection.Server;

    /// <summary>Runs the script until it has committed or failed.</summary>
    /// <exception cref="OperationCanceledException">The connection has ended, and the outcome is unknown.</exception>
    public async Task RunAsync()
    {
        do
        {
            _result = _keys.Count switch
            {
                0 => await EvaluateAsync((_, _) => default) ?? KeyCommitQueue.Committed,
                1 => await Server.KeyCommits.RunAsync(
                    invocation.Flow,
                    _keys.First(),
                    invocation.MayWrite,
                    (_, _, run) => EvaluateAsync(run),
                    Connection.Terminated
                ),
                _ => await RunOnSeveralKeysAsync(),
            };
            if (IsAbandoned(_result))
                _result = await DiscoverKeysAsync();
        } while (IsAbandoned(_result));
        Connection.MemoryAccount.SetUsage(ref _readBytes, 0);
        if (_result.Kind == ResultKind.Done)
            invocation.Script.UsesUndeclaredKeys ??= false;
    }

    /// <summary>Runs the effects that follow the commit. The connection calls this method in the order of its commands.</summary>
    public void RunCommitActions()
    {
        if (_result.Kind == ResultKind.Done)
            invocation.CommitActions.ForEach(action => action());
    }

    public void WriteResponse(RespWriter writer)
    {
        if (_result.Kind == ResultKind.Done)
            invocation.Response(writer);
        else
            writer.Error(RespErrors.FromResult(invocation.Call.Spec.Name, _result));
    }

    /// <summary>Releases the memory that is charged for the response.</summary>
    public void Release() => Connection.MemoryAccount.SetUsage(ref _retainedBytes, 0);

    private static bool IsAbandoned(in OperationResult result) => result is { Kind: ResultKind.Done, Outcome: Outcome.Conflict };

    private async ValueTask<OperationResult?> EvaluateAsync(
        Func<Key, Operation, OperationResult> run,
        KeyProvider? provide = null
    )
    {
        try
        {
            var bytes = await invocation.EvaluateAsync(run, provide ?? RequireKey);
            return Connection.MemoryAccount.SetUsage(ref _retainedBytes, bytes) ? null : throw new OperationCanceledException();
        }
        catch (ScriptStoppedException e)
        {
            return e.Result;
        }
    }

    private ValueTask RequireKey(Key key) => _keys.Contains(key) ? default : throw new ScriptStoppedException(NeedsOtherKeys);

    private bool TryChargeReads(long bytes) =>
        bytes <= Server.Settings.Scripts.MaxMemoryBytes && Connection.MemoryAccount.SetUsage(ref _readBytes, bytes);

    private async Task<OperationResult> RunOnSeveralKeysAsync()
    {
        var keys = new TransactionKeySet(Server, _keys.Select(key => (key, invocation.MayWrite, true)), TryChargeReads);
        var timeout = TimeSpan.FromMilliseconds(Math.Max(1, invocation.DeadlineMs - Server.Time.MonotonicMs()));
        return Transaction.ValidateKeyCount(_keys.Count)
            ?? await Server.Transactions.RunAsync(
                keys.Keys,
                EvaluateOrAbortAsync,
                timeout,
                invocation.Flow,
                Connection.Terminated,
                filter: keys.OnRead,
                mayLock: Connection.Session.MayWrite
            );

        async ValueTask EvaluateOrAbortAsync(Transaction transaction)
        {
            var abort = keys.Reads.HasLostValue
                ? LuaInterpreter.CreateMemoryError(Server.Settings.Scripts).Result
                : await EvaluateAsync(keys.Run);
            if (abort is { } result)
                transaction.Abort(result);
        }
    }

    // Returns NeedsOtherKeys if the script must run again on the keys that were found.
    private async Task<OperationResult> DiscoverKeysAsync()
    {
        invocation.Script.UsesUndeclaredKeys = true;
        var (copies, bytes) = (new Dictionary<Key, KeyTransaction>(), 0L);
        await invocation.User.Discovering.WaitAsync(Connection.Terminated);
        try
        {
            var maxValueBytes = Server.Node.Settings.Limits.MaxValueBytes;
            var stopped = await EvaluateAsync(
                (key, operation) => copies[key].Run(operation, maxValueBytes, Server.Time.UnixMs()),
                ReadAsync
            );
            _keys = [.. invocation.DeclaredKeys, .. copies.Keys];
            return stopped ?? NeedsOtherKeys;
        }
        finally
        {
            invocation.User.Discovering.Release();
        }

        async ValueTask ReadAsync(Key key)
        {
            if (copies.ContainsKey(key))
                return;
            var read = Transaction.ValidateKeyCount(copies.Count + 1)
                ?? await Server.RunAsync(invocation.Flow, key, KeyCommitQueue.Read);
            copies[key] = read.Kind == ResultKind.Done ? new KeyTransaction(read) : throw new ScriptStoppedException(read);
            if (!TryChargeReads(bytes += read.Value?.Length ?? 0))
                throw LuaInterpreter.CreateMemoryError(Server.Settings.Scripts);
        }
    }
}
