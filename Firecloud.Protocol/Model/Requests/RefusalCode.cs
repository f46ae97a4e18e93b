namespace Firecloud.Protocol.Model;

/// <summary>Specifies why a request was refused.</summary>
internal enum RefusalCode : byte
{
    /// <summary>The request was not refused.</summary>
    None = 0,

    /// <summary>The reachable members do not form a quorum.</summary>
    NoQuorum = 1,

    /// <summary>The node is overloaded, because a queue or memory limit has been reached.</summary>
    Busy = 2,

    /// <summary>The deadline passed before anything was written.</summary>
    TimedOut = 3,

    /// <summary>The node has not joined a cluster yet, or is shutting down.</summary>
    NotReady = 4,

    /// <summary>The request is invalid, for example because the key is empty or the value is too large.</summary>
    BadRequest = 5,

    /// <summary>The caller cancelled the request before anything was written.</summary>
    Cancelled = 6,

    /// <summary>The members with free disk space do not form a quorum.</summary>
    DiskFull = 7,

    /// <summary>The client's principal lacks the rights for the operation or for the key.</summary>
    PermissionDenied = 8,
}
