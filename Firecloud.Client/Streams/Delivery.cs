using Firecloud.Protocol.Collections;

namespace Firecloud.Client.Streams;

/// <summary>One delivery of a job. The count tells it from the other deliveries of the same job.</summary>
internal sealed record Delivery(StreamId Id, byte[] Value, long Count);
