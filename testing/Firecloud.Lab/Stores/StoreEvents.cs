namespace Firecloud.Lab.Stores;

/// <summary>Counts the reactions of a cluster to apparent failures.</summary>
/// <param name="Suspicions">The number of times that a member suspected another. It is always zero for etcd.</param>
/// <param name="OwnerChanges">The number of demotions or, for etcd, of new leaders.</param>
/// <param name="RouteChanges">The number of times that a route between members changed. It is always zero for etcd.</param>
internal readonly record struct StoreEvents(int Suspicions, int OwnerChanges, int RouteChanges)
{
    public StoreEvents Since(StoreEvents earlier) =>
        new(Suspicions - earlier.Suspicions, OwnerChanges - earlier.OwnerChanges, RouteChanges - earlier.RouteChanges);
}
