using Firecloud.Protocol.Model;
using Firecloud.Protocol.Transactions;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>An EXEC, which evaluates its queued commands as one unit unless a watched key has changed.</summary>
internal sealed class ExecCommand : StoreCommand
{
    private static readonly OperationResult WatchedKeyChanged = new(ResultKind.Done) { Outcome = Outcome.NotMatched };

    private readonly List<StoreCommand> _commands;
    private readonly WatchedKeys? _watched;

    /// <param name="call">The EXEC command.</param>
    /// <param name="commands">The queued commands, whose keys have been authorized.</param>
    /// <param name="watched">The keys that must not have changed, or null.</param>
    public ExecCommand(CommandCall call, List<StoreCommand> commands, WatchedKeys? watched)
        : base(call)
    {
        _commands = commands;
        _watched = watched;
        foreach (var command in commands)
        {
            Keys.AddRange(command.Keys);
            Bytes += command.Bytes;
            UndeclaredKeys ??= command.UndeclaredKeys;
            MayUseAnyKey |= command.MayUseAnyKey;
            NeedsLock |= command.NeedsLock;
            Publishes |= command.Publishes;
        }
        foreach (var key in watched?.Keys ?? [])
            Declare(new KeyUse(key, MayWrite: false, NeedsValue: false), 0);
    }

    /// <summary>True if a queued SELECT changes the database, so that later commands depend on the outcome.</summary>
    public bool ChangesDatabase => _commands is [.., var last] && last.Call.Database != Call.Database;

    /// <inheritdoc/>
    public override IEnumerable<PendingMessage> Messages => _commands.SelectMany(command => command.Messages);

    /// <inheritdoc/>
    public override IEnumerable<(Key Key, Operation Operation)> Operations => _commands.SelectMany(command => command.Operations);

    /// <inheritdoc/>
    public override ResponseWriter Response =>
        writer =>
        {
            Call.Queued = null; // From here on, each queued command is audited when its own response is written.
            writer.Array(_commands.Count);
            foreach (var command in _commands)
            {
                command.Call.Response = command.Response;
                Call.Client.AddResponseElement(command.Call);
            }
        };

    /// <inheritdoc/>
    public override async ValueTask<long> EvaluateAsync(Workspace workspace, RespPipeline pipeline)
    {
        if (_watched?.HasAnyChanged(workspace) == true)
        {
            Abort = WatchedKeyChanged;
            return 0;
        }
        var bytes = 0L;
        for (var i = 0; i < _commands.Count; i++)
        {
            bytes += await _commands[i].EvaluateAsync(workspace, pipeline);
            Abort ??= workspace.Violation;
            if (!pipeline.Admit(this, bytes, expectedBytes: bytes * _commands.Count / (i + 1)))
                return 0;
        }
        Publishes = _commands.Exists(command => command.Publishes);
        return bytes;
    }

    /// <inheritdoc/>
    public override IEnumerable<Key> GetOwnWrites(bool isNoLoop) =>
        isNoLoop ? _commands.SelectMany(command => command.GetOwnWrites(isNoLoop: true)) : [];

    /// <inheritdoc/>
    public override void SetResponse(in OperationResult result)
    {
        base.SetResponse(result);
        if (MayUseAnyKey)
            _commands.OfType<ScriptInvocation>().First().ReportIfOverLimit(result);
        if (ChangesDatabase && result is { Kind: ResultKind.Unknown } or { Kind: ResultKind.Done, Outcome: Outcome.Applied })
            Call.Session.Database = _commands[^1].Call.Database;
    }

    /// <inheritdoc/>
    public override void ReleaseResults() => _commands.ForEach(command => command.ReleaseResults());
}
