using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Calls;

/// <summary>A call that <see cref="GroupCommits"/> executes. Its task never faults, because the result describes any failure.</summary>
internal sealed class GroupCall(
    GroupWrite write,
    int timeoutMs,
    bool isReported,
    CallDispatcher dispatcher,
    GroupCommits groups,
    CancellationToken cancellationToken
) : TaskCall<OperationResult>(write.Key, AnyWrite, timeoutMs, result => result, throwingToken: null, dispatcher)
{
    // The operation is never sent. It names the call in traces, and makes a timeout after the commit an unknown outcome.
    private static readonly Operation AnyWrite = Operation.FromUpdate(new Update { Change = UpdateChange.Set }, []);

    public override void Submit(IStore store) => _ = groups.RunAsync(this, write, groups.NowMs, isReported, cancellationToken);
}
