using System.Runtime.CompilerServices;
using Akka.Actor;

namespace Firecloud.Persistence;

/// <summary>
/// Lets the journal check the snapshot from which an actor is recovering, because Akka passes nothing between the two plugins.
/// This class is thread-safe.
/// </summary>
internal static class SnapshotLoads
{
    private static readonly ConditionalWeakTable<IActorRef, Func<Task<bool>>> Checks = [];

    /// <summary>Records a load, with a function that returns true if the entity's snapshots have changed since.</summary>
    public static void Add(IActorRef actor, Func<Task<bool>> isStaleAsync) => Checks.AddOrUpdate(actor, isStaleAsync);

    /// <summary>Removes and returns the function of an actor's last load, or returns null if there is none.</summary>
    public static Func<Task<bool>>? Take(IActorRef? actor) =>
        actor is not null && Checks.Remove(actor, out var isStaleAsync) ? isStaleAsync : null;
}
