using Firecloud.Protocol.Collections;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;
using Firecloud.Server.Resp.Push;
using Firecloud.Server.Resp.Wire;

namespace Firecloud.Server.Resp.Execution;

/// <summary>One operation of a Redis command. It is either sent to the key's owner or evaluated in a transaction.</summary>
/// <param name="batch">The batch that receives the result if the request is sent.</param>
/// <param name="spec">The command that issued the request.</param>
/// <param name="key">The key to operate on.</param>
/// <param name="operation">The operation to perform on the key.</param>
internal sealed class RespRequest(RespBatch batch, CommandSpec spec, Key key, Operation operation) : ITrackedRequest
{
    /// <summary>The estimated memory that a running command needs for each of its keys, in bytes.</summary>
    public const int EstimatedBytes = 384;

    private OperationResult _result;

    public Key Key => key;

    public Operation Operation => operation;

    /// <summary>Gets a reference to the operation's result, which is available by the time the response is written.</summary>
    public ref OperationResult Result => ref _result;

    OperationResult ITrackedRequest.Result => _result;

    /// <summary>True if the operation completed and was applied.</summary>
    public bool Applied => Result is { Kind: ResultKind.Done, Outcome: Outcome.Applied };

    /// <summary>True if the operation replaced or deleted the whole value, and was not derived from an earlier result.</summary>
    public bool ReplacesValue =>
        CreateOperation is null && Applied && Operation is { Kind: OperationKind.Put } or { DeletesKey: true };

    /// <summary>Gets the Redis error if the operation was refused or its outcome is unknown, or null if it completed.</summary>
    public string? Failure => Result.Kind == ResultKind.Done ? null : RespErrors.FromResult(spec.Name, Result, batch.IsInOutage);

    /// <summary>
    /// Gets the error for the client, or null if there is none. This is <see cref="Failure"/>, or WRONGTYPE if the key holds a
    /// different type than the command requires.
    /// </summary>
    public string? Error => Failure ?? (HasWrongType ? RespErrors.WrongType : null);

    /// <summary>Gets the function that creates the operation from earlier results, or null if the operation is fixed.</summary>
    public Func<Operation?>? CreateOperation { get; init; }

    /// <summary>Gets or sets the next request of the same command.</summary>
    public RespRequest? Next { get; set; }

    /// <summary>
    /// True if the operation must be retried in a transaction, because it needs a collection stored as a B-tree.
    /// </summary>
    public bool NeedsTree { get; private set; }

    // True if the key holds a different type than the command requires. The store reports NotANumber both for a wrong type and
    // for an increment of a non-numeric string. For increments, the value's type is inspected to distinguish the two cases.
    private bool HasWrongType
    {
        get
        {
            if (Operation is CollectionOperation)
                return Result.Outcome == Outcome.NotANumber;
            if (spec.RequiredKind is not { } requiredKind)
                return false;
            var isOtherType = Result.Value is not null && ValueKinds.ToType(Result.ValueKind) != requiredKind;
            var addsNumber =
                Operation.Kind == OperationKind.Increment
                || Operation.Update?.Change is UpdateChange.AddDecimal or UpdateChange.HashAdd or UpdateChange.HashAddDecimal
                || CollectionEdit.IsIncrement(Operation);
            return Result.Outcome == Outcome.NotANumber ? isOtherType || !addsNumber : Operation.IsGet && isOtherType;
        }
    }

    /// <summary>
    /// Applies a collection read to the value that the shard owner returned, unless the collection is stored as a B-tree. The
    /// caller must charge the processor time to the client.
    /// </summary>
    public void ReadFlat()
    {
        if (Operation is CollectionOperation read && !NeedsTree)
            Result = read.ReadFlat(Result);
    }

    /// <summary>Creates the request that sends the operation directly to the key's owner.</summary>
    public PendingRequest ToDirect(Flow flow, WriteScope? scope, int timeoutMs) =>
        new DirectRequest(this, scope, timeoutMs) { Flow = flow };

    private void Complete(in OperationResult result)
    {
        NeedsTree = CollectionOperation.NeedsTree(Operation, result);
        Result = !NeedsTree && batch.TryCharge(result.Value?.Length ?? 0) ? result : result with { Value = null };
        batch.OnCompleted(result);
    }

    private sealed class DirectRequest(RespRequest request, WriteScope? scope, int timeoutMs)
        : PendingRequest(request.Key, request.Operation, timeoutMs)
    {
        internal override WriteScope Scope => scope ?? base.Scope;

        public override void Complete(in OperationResult result) => request.Complete(result);
    }
}
