using Akka.Actor;
using Firecloud.Protocol.Gateways;
using Firecloud.Protocol.Messages;
using Firecloud.Protocol.Model;

namespace Firecloud.Client.Connections;

/// <summary>
/// A connection to a node in the same actor system or to remote nodes. It provides the store and the addresses of the nodes.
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

    /// <summary>Gets the store that executes the operations on keys.</summary>
    IStore Store { get; }

    /// <summary>Gets the nodes that the client currently knows.</summary>
    Membership Membership { get; }

    /// <inheritdoc cref="Membership.Rights"/>
    ClientRights Rights => Membership.Rights;

    /// <summary>
    /// Requests the current cluster map from a node. Does nothing for an embedded client, whose local node receives every map
    /// update.
    /// </summary>
    void RefreshMap(Member node) { }

    /// <summary>Splits a timeout into successive waits, which last longer in total while the client itself is starting.</summary>
    IEnumerable<TimeSpan> GetWaits(TimeSpan timeout) => [timeout];

    /// <summary>Waits until operations can be sent, and throws if no node responds within the timeout.</summary>
    Task WaitUntilConnectedAsync(TimeSpan timeout, CancellationToken cancellationToken);
}
