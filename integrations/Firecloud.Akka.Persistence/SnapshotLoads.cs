using System.Runtime.CompilerServices;
using Akka.Actor;

namespace Firecloud.Persistence;

/// <summary>
/// Lets the journal check whether a recovering actor has loaded a stale snapshot. Akka itself passes no information from the
/// snapshot store to the journal. This class is thread-safe.
/// </summary>
internal static class SnapshotLoads
{
    private static readonly ConditionalWeakTable<IActorRef, Func<Task<bool>>> Checks = [];

    /// <summary>
    /// Records that an actor has loaded a snapshot, along with a function that returns true if the entity's snapshots have
    /// changed since.
    /// </summary>
    public static void Add(IActorRef actor, Func<Task<bool>> isStaleAsync) => Checks.AddOrUpdate(actor, isStaleAsync);

    /// <summary>Removes and returns the staleness check for an actor's last snapshot load, or null if there is none.</summary>
    public static Func<Task<bool>>? Take(IActorRef? actor) =>
        actor is not null && Checks.Remove(actor, out var isStaleAsync) ? isStaleAsync : null;
}
