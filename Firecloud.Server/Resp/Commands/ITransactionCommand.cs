using Firecloud.Protocol.Model;

namespace Firecloud.Server.Resp.Commands;

/// <summary>A command or a script that a <see cref="CommandTransaction"/> evaluates.</summary>
internal interface ITransactionCommand
{
    CommandCall Call { get; }

    /// <summary>Gets the keys that the command uses. A key can have several uses.</summary>
    IEnumerable<(Key Key, bool MayWrite, bool NeedsValue)> KeyUses { get; }

    /// <summary>Gets the response of the latest evaluation.</summary>
    ResponseWriter Response { get; }

    /// <inheritdoc cref="CommandCall.CommitActions"/>
    List<Action> CommitActions { get; }

    /// <summary>Evaluates the command against the state of a transaction and sets <see cref="Response"/>.</summary>
    /// <param name="run">Applies an operation to the transaction's copy of a key.</param>
    /// <returns>The number of bytes that the response retains.</returns>
    /// <exception cref="OperationCanceledException">The connection ended while it waited for processor time.</exception>
    /// <exception cref="Scripts.ScriptStoppedException">A script has exceeded a limit.</exception>
    ValueTask<long> EvaluateAsync(Func<Key, Operation, OperationResult> run);
}
