using Akka.Actor;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client;

/// <summary>
/// A connection through which a client submits operations, either to a node in the same actor system or to remote nodes.
/// </summary>
internal interface IClusterConnection : IAsyncDisposable
{
    /// <summary>
    /// Gets a task that completes with the actor system that communicates with the nodes, as soon as that system has been
    /// created.
    /// </summary>
    Task<ActorSystem> SystemTask { get; }

    /// <summary>Gets the node addresses that the application specified.</summary>
    IReadOnlyList<Member> Seeds => [];

    /// <summary>Gets the state of the current outage, or null if the connection never waits for a node.</summary>
    OutageTimer? Outage { get; }

    void Submit(PendingRequest request);

    /// <summary>Submits several requests in one message. The caller must not modify the list afterwards.</summary>
    void Submit(IReadOnlyList<PendingRequest> requests);

    void Cancel(PendingRequest request);

    /// <summary>Gets the nodes that the client currently knows.</summary>
    Membership Membership { get; }

    /// <summary>Gets the size limits of the cluster, or null until a node has responded.</summary>
    SizeLimits? Limits => Membership.Limits;

    /// <inheritdoc cref="Membership.Rights"/>
    ClientRights Rights => Membership.Rights;

    /// <inheritdoc cref="Membership.Cells"/>
    CellView? Cells => Membership.Cells;

    /// <summary>Asks a node for its map. An embedded client does nothing, because its node receives every new map.</summary>
    void RefreshMap(Member node) { }

    /// <summary>Adds a call that consisted of internal requests to the request metrics of a node.</summary>
    void Report(CompletedRequest request);

    /// <summary>Ensures that all writes submitted after this call get versions higher than the given version.</summary>
    void RaiseFloors(RecordVersion floor);

    /// <summary>Waits until operations can be sent, and throws if no node responds within the timeout.</summary>
    Task WaitUntilConnectedAsync(TimeSpan timeout, CancellationToken cancellationToken);
}
