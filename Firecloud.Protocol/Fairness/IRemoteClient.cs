namespace Firecloud.Protocol.Fairness;

/// <summary>A client outside the gateway's process, which can give up without canceling its requests.</summary>
internal interface IRemoteClient
{
    /// <summary>
    /// Returns true if an interruption has delayed the client's current commands and the client is not known to be still waiting.
    /// The gateway calls this method on its own thread.
    /// </summary>
    bool MayHaveLeft();

    /// <summary>
    /// Reports that a request has waited for its owner as long as an interruption lasts, for example because a disk stalls. A
    /// client that has closed its connection by then has left.
    /// </summary>
    void OnDelayed() { }
}
