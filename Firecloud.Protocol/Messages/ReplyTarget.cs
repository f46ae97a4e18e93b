namespace Firecloud.Protocol.Messages;

/// <summary>
/// The destination of a response. The host passes a target to the state machine with each request, and the state machine attaches
/// that target to the response.
/// </summary>
/// <remarks>
/// The address is opaque to the protocol, because a node uses actor references and the simulator uses endpoint numbers.
/// </remarks>
internal readonly record struct ReplyTarget
{
    private readonly object _address;

    /// <summary>Creates a target that wraps an address.</summary>
    /// <param name="address">The address of the requester, in the representation that the host uses.</param>
    public ReplyTarget(object address) => _address = address;

    /// <summary>Returns the wrapped address. Only the code that created this instance may call this method.</summary>
    /// <typeparam name="TAddress">The type of the address that was passed to the constructor.</typeparam>
    public TAddress GetAddress<TAddress>() => (TAddress)_address;
}
