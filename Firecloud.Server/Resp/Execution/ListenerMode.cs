namespace Firecloud.Server.Resp.Execution;

/// <summary>Specifies the kind of Redis server that a listener presents to its clients.</summary>
internal enum ListenerMode
{
    /// <summary>A single server that has all keys.</summary>
    Standalone,

    /// <summary>A Sentinel, which names the primary and has no keys.</summary>
    Sentinel,

    /// <summary>A node of a Redis Cluster, which redirects clients to the primary of each key's cell.</summary>
    Cluster,
}
