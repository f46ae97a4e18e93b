namespace Firecloud.Protocol.Gateways;

/// <summary>Remembers when a gateway's recent writes arrived, because a new owner knows only their request numbers.</summary>
internal sealed class RecentArrivals
{
    private const int Capacity = 4096;

    private (ulong Number, long ArrivedUs)[]? _arrivals;

    public void Add(ulong number, long arrivedUs)
    {
        _arrivals ??= new (ulong, long)[Capacity];
        _arrivals[number % Capacity] = (number, arrivedUs);
    }

    /// <summary>Returns true if the request with the given number is known to have arrived by the given time.</summary>
    public bool HasArrivedBy(ulong number, long us) =>
        number > 0 && _arrivals?[number % Capacity] is { } arrival && arrival.Number == number && arrival.ArrivedUs <= us;
}
