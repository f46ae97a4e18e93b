using Akka.Actor;
using Firecloud.Protocol.Replicas;
using Firecloud.Storage;

namespace Firecloud.Actors.Replica;

/// <summary>Asks the replica actor for a short read of the local store, which no other actor may access.</summary>
/// <remarks>
/// The query and the objects in it belong to the replica's thread until the sender receives <see cref="StoreQueryCompleted"/>.
/// </remarks>
internal abstract class StoreQuery
{
    /// <summary>Gets a value indicating whether the read is work that the <see cref="BulkStepPacer"/> throttles.</summary>
    public virtual bool IsBulk => false;

    /// <summary>Reads the store, and responds to the sender even if the read throws an exception.</summary>
    public void Run(IOpenStore store, BulkStepPacer pacer, IActorRef sender)
    {
        TimeSpan? pause = null;
        try
        {
            using (IsBulk ? pacer.Measure() : default(BulkStepPacer.Measurement?))
                Read(store);
            pause = TimeSpan.FromMilliseconds(IsBulk ? pacer.DelayMicros / 1000 : 0);
        }
        finally
        {
            sender.Tell(new StoreQueryCompleted(this, pause), ActorRefs.NoSender);
        }
    }

    /// <summary>Reads the store and keeps the result in the query.</summary>
    protected abstract void Read(IOpenStore store);
}

/// <summary>The replica's response to a <see cref="StoreQuery"/>.</summary>
/// <param name="Query">The query, which holds the result.</param>
/// <param name="Pause">The time to wait before the next read, or null if the store has failed.</param>
internal sealed record StoreQueryCompleted(StoreQuery Query, TimeSpan? Pause)
{
    public bool HasRead => Pause is not null;
}
