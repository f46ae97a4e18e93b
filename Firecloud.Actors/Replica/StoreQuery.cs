using Firecloud.Protocol.Replicas;
using Firecloud.Storage;

namespace Firecloud.Actors.Replica;

/// <summary>Asks the replica actor to run a short read on the local store, which no other actor may access.</summary>
/// <param name="Read">Reads the store on the replica's thread.</param>
/// <param name="IsBulk">True if the read is background work that the replica's <see cref="BulkStepPacer"/> throttles.</param>
/// <param name="Completed">Receives the time to wait before the next read, or null if the store has failed.</param>
internal sealed record StoreQuery(Action<IOpenStore> Read, bool IsBulk, Action<TimeSpan?> Completed)
{
    public void Run(IOpenStore store, BulkStepPacer pacer)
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
            Completed(pause);
        }
    }
}
