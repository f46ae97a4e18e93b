namespace Firecloud.Protocol.Model;

/// <summary>
/// The unique ID of a request. All attempts of a request have the same ID, so that retries can be deduplicated.
/// </summary>
/// <param name="Client">
/// The random 64-bit ID of the gateway that issued the request. For the kv739 UDP protocol, it is derived from the client's
/// address.
/// </param>
/// <param name="Number">The gateway's sequence number for the request, or the ID that a UDP (kv739) client chose.</param>
internal readonly record struct RequestId(ulong Client, ulong Number)
{
    /// <inheritdoc/>
    public override int GetHashCode() => KeyedHash.Compute(Client, Number);

    /// <summary>Returns the ID in the format client:number, with both parts in hexadecimal.</summary>
    public override string ToString() => $"{Client:x}:{Number:x}";
}
