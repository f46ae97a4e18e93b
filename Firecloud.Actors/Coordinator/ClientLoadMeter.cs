using System.Diagnostics;
using Firecloud.Actors.Load;
using Firecloud.Actors.Runtime;
using Firecloud.Common.Timing;
using Firecloud.Protocol.Coordinators.Origins;
using Firecloud.Protocol.Fairness;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Actors.Coordinator;

/// <summary>
/// Reports the requests of .NET clients to the node's <see cref="LoadMonitor"/>. Each step of a transaction counts.
/// </summary>
/// <param name="node">The context of the node.</param>
internal sealed class ClientLoadMeter(NodeContext node)
{
    private static readonly Dictionary<OperationKind, string> Commands = Enum.GetValues<OperationKind>()
        .ToDictionary(kind => kind, kind => $"dotnet.{kind}".ToLowerInvariant());

    /// <summary>Records a request that the node's own gateway has completed, if it comes from a client in this process.</summary>
    public void OnRequestCompleted(PendingRequest pending, in OperationResult result)
    {
        if (pending.Flow != Flow.Local)
            return;
        var duration = Stopwatch.GetElapsedTime(pending.ReceivedTimestamp);
        var request = Describe(Flow.Local.Principal, pending.Key, pending.Operation, duration);
        node.Shared.Load.Record(request with { IsFailure = result.Kind != ResultKind.Done });
    }

    /// <summary>Records an attempt of a remote client.</summary>
    /// <param name="remote">The request. If another member forwarded it, only that member records it.</param>
    /// <param name="reply">The reply, or null if the request was forwarded to the shard owner.</param>
    public void OnRequestEnded(RemoteRequest remote, Reply? reply)
    {
        if (
            remote.Gateway.From is not { Principal: { } principal } from
            || reply?.Status is ReplyStatus.Redirect or ReplyStatus.BallotMismatch
        )
            return;
        // Without a secret, the principal is an address.
        var user = node.Settings.Access.HasSecret ? principal : node.Settings.Access.Anonymous.Name;
        var duration = TimeSpan.FromMilliseconds(node.Time.MonotonicMs() - remote.ArrivedMs);
        var request = Describe(user, remote.Key, remote.Operation, duration);
        node.Shared.Load.Record(request with { Client = from.Address, IsFailure = reply is { Status: not ReplyStatus.Done } });
    }

    // A request that may wait for a named lock is recorded without a duration, because the node does not cause that wait.
    private static ServedRequest Describe(string user, Key key, Operation operation, TimeSpan duration) =>
        new(user, Commands[operation.Kind], key.Bytes, Client: null, operation.Update?.WaitMs > 0 ? TimeSpan.Zero : duration);
}
