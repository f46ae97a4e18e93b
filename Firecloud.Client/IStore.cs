using Akka.Actor;
using Firecloud.Protocol;

namespace Firecloud.Client;

/// <summary>Where operations go: a node in the same ActorSystem, or nodes elsewhere.</summary>
internal interface IStore : IAsyncDisposable
{
    /// <summary>The system that speaks with the nodes, as soon as there is one.</summary>
    Task<ActorSystem> Started { get; }

    void Submit(PendingRequest request);

    /// <summary>Several as one message. Not to be changed afterwards.</summary>
    void Submit(IReadOnlyList<PendingRequest> requests);

    void Cancel(PendingRequest request);

    /// <summary>The nodes that the client currently knows.</summary>
    Membership Membership { get; }

    /// <summary>Operations submitted from now on get versions above this one.</summary>
    void RaiseFloors(EntryVersion floor);

    /// <summary>Completes when operations can be sent, or fails when no node answered.</summary>
    Task ConnectedAsync(TimeSpan timeout, CancellationToken cancellationToken);
}
