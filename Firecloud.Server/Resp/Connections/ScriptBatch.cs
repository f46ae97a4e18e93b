// Pipelined scripts run concurrently after the batch's operations on single keys, because clients such as StackExchange.Redis
// send the calls of a whole application over one connection. Commands on the same key keep their order, and so do published
// messages.
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Scripts;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Connections;

/// <summary>The scripts of a <see cref="RespBatch"/>.</summary>
/// <param name="connection">The connection that has received the scripts.</param>
internal sealed class ScriptBatch(RespConnection connection) : ITransactionBatch
{
    private const int MaxKeys = 256;
    private const long MaxExpectedBytes = 4 << 20;

    private readonly List<ScriptTransaction> _scripts = [];

    // The keys of the scripts. A value is true if all scripts on the key may write and have no other key, so that they pass
    // through the same commit queue, which keeps their order.
    private readonly Dictionary<byte[], bool> _keys = new(BytesComparer.Instance);
    private long _expectedBytes;
    private bool _isExclusive; // True if the keys of a script are not known in advance.
    private ResponseWriter? _failure;

    /// <inheritdoc/>
    public bool MustRunBefore(CommandCall call)
    {
        var keys = call.Spec.Keys.GetKeys(call.Arguments);
        if (_isExclusive || _scripts.Count + _keys.Count >= MaxKeys || _expectedBytes >= MaxExpectedBytes)
            return true;
        if (!ScriptCommands.RunsScript(call.Spec))
            return call.Spec.HasChannel || MultiKeyBatch.IsRequiredFor(call) || keys.Any(_keys.ContainsKey);
        var script = ScriptCommands.FindCached(call);
        var isQueued = keys.Count() == 1 && script?.IsReadOnly == false && !call.Spec.Flags.HasFlag(CommandFlags.ReadOnly);
        return script?.UsesUndeclaredKeys != false
            || keys.Any(key => _keys.TryGetValue(key, out var areQueued) && !(areQueued && isQueued));
    }

    /// <summary>Adds a script and returns its response, which is valid after <see cref="RunAfterAsync"/>.</summary>
    public ResponseWriter Add(ScriptInvocation invocation)
    {
        var script = new ScriptTransaction(invocation);
        _scripts.Add(script);
        _isExclusive |= invocation.Script.UsesUndeclaredKeys != false;
        foreach (var key in invocation.DeclaredKeys)
        {
            if (_keys.TryAdd(key.Bytes, invocation is { MayWrite: true, DeclaredKeys.Count: 1 }))
                _expectedBytes += connection.Server.Node.LargeValues.Get(key);
            connection.Cpu.CreditOperation(key.Length);
        }
        return writer => (_failure ?? script.WriteResponse)(writer);
    }

    /// <inheritdoc/>
    public async Task RunAfterAsync(Task operations)
    {
        await operations;
        var bytes = _expectedBytes + connection.Batch.Bytes;
        if (_expectedBytes >= ClientReservations.MinBytes && !await connection.Reservations.TryReserveOutputAsync(bytes))
        {
            _failure = Responses.Fail(RespErrors.NoMemory);
            return;
        }
        await Task.WhenAll(_scripts.Select(script => script.RunAsync())).WaitAsync(connection.Terminated);
        _scripts.ForEach(script => script.RunCommitActions());
    }

    /// <inheritdoc/>
    public void Release() => _scripts.ForEach(script => script.Release());
}
