// A command with several distinct keys runs as a transaction after the batch's operations on single keys. A later command on one
// of these keys must therefore wait for the next batch.
//
// Small pipelined reads with the same name, such as a run of MGETs, share one transaction. They are evaluated in the client's
// order, take effect at one instant and share their outcome, like coalesced operations on one key.
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Commands;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Connections;

/// <summary>The commands of a <see cref="RespBatch"/> that have several keys.</summary>
/// <param name="first">The first of the commands.</param>
internal sealed class MultiKeyBatch(CommandCall first) : ITransactionBatch
{
    // Commands share a transaction only while it stays far below every limit, and small enough to make conflicts unlikely.
    private const int MaxSharedKeys = 256;
    private const int MaxSharedBytes = 48 * 1024;

    private readonly List<ITransactionCommand> _commands = [];
    private readonly HashSet<byte[]> _keys = new(BytesComparer.Instance);
    private (int Keys, long Bytes) _size;
    private ResponseWriter? _failure;

    /// <summary>
    /// Returns true if a command other than a script must run as a transaction, usually because of several keys.
    /// </summary>
    public static bool IsRequiredFor(CommandCall call)
    {
        if (call.Spec.AlwaysRunsAsTransaction)
            return true;
        var (positions, arguments) = (call.Spec.Keys, call.Arguments);
        if (positions.CountAt > 0)
            return !ScriptCommands.RunsScript(call.Spec)
                && positions.GetKeys(arguments).Distinct(BytesComparer.Instance).Skip(1).Any();
        if (positions.First == positions.Last || call.Spec.Name == "WATCH")
            return false;
        var last = positions.Last < 0 ? arguments.Length + positions.Last : positions.Last;
        for (var i = positions.First + positions.Step; i <= last; i += positions.Step)
        {
            if (!arguments[i].AsSpan().SequenceEqual(arguments[positions.First]))
                return true;
        }
        return false;
    }

    /// <inheritdoc/>
    public bool MustRunBefore(CommandCall call)
    {
        if (!IsRequiredFor(call))
            return ScriptCommands.RunsScript(call.Spec) || call.Spec.Keys.GetKeys(call.Arguments).Any(_keys.Contains);
        // Writes never share a transaction, because the conflicts between clients grow with the square of its size.
        if (!ReferenceEquals(call.Spec, first.Spec) || call.Spec.Keys.Last > 0 || call.Spec.Flags.HasFlag(CommandFlags.Write))
            return true;
        var (keys, bytes) = GetSizeWith(call);
        return keys > Math.Min(MaxSharedKeys, call.Server.Settings.MaxPipeline) || bytes > MaxSharedBytes;
    }

    /// <summary>Plans a command and returns its response, which is valid after <see cref="RunAfterAsync"/>.</summary>
    public ResponseWriter Add(CommandCall call)
    {
        var command = new PlannedCommand(call);
        if (command.Requests.Count == 0)
            return command.Response;
        _commands.Add(command);
        _keys.UnionWith(call.Spec.Keys.GetKeys(call.Arguments));
        _size = GetSizeWith(call);
        return writer => (_failure ?? command.Response)(writer);
    }

    /// <inheritdoc/>
    public async Task RunAfterAsync(Task operations)
    {
        await operations;
        _failure = await new CommandTransaction(first, _commands, watched: null).RunAsync(_commands.Count);
    }

    /// <inheritdoc/>
    public void Release() => first.Connection.ChargeRetainedBytes(0);

    private (int Keys, long Bytes) GetSizeWith(CommandCall call)
    {
        var (keys, bytes) = _size;
        bytes += call.Arguments.Sum(argument => (long)argument.Length + RespParser.ArgumentOverheadBytes);
        foreach (var key in call.Spec.Keys.GetKeys(call.Arguments))
        {
            keys++;
            if (key.Length > 0 && !call.Spec.IgnoresValues)
                bytes += call.Server.Node.LargeValues.Get(new Key(key));
        }
        return (keys, bytes);
    }
}
