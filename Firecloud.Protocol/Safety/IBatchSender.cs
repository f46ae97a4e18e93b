namespace Firecloud.Protocol.Safety;

/// <summary>A sender of numbered request batches, as tracked by the coordinator that receives the batches.</summary>
internal interface IBatchSender
{
    /// <summary>Gets the sequence number of the last processed batch.</summary>
    ulong LastSerial { get; }
}
