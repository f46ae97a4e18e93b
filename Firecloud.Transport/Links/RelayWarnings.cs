using Firecloud.Transport.Management;

namespace Firecloud.Transport.Links;

/// <summary>Selects the routes that have been relayed for long enough to log a warning. This class is thread-safe.</summary>
/// <remarks>A short process pause can also cause a detour, which ends after the hold-down time and needs no action.</remarks>
/// <param name="delayUs">The time for which a route must stay relayed, in microseconds.</param>
internal sealed class RelayWarnings(long delayUs)
{
    private readonly Dictionary<string, (RouteChanged Route, long DueUs)> _pending = [];

    public void OnRouteChanged(RouteChanged change, long nowUs)
    {
        lock (_pending)
        {
            var dueUs = _pending.Remove(change.To, out var earlier) ? earlier.DueUs : nowUs + delayUs;
            if (change.Relays.Count > 0)
                _pending[change.To] = (change, dueUs);
        }
    }

    /// <summary>Removes and returns a route whose warning is due, or returns null if there is none.</summary>
    public RouteChanged? TakeDue(long nowUs)
    {
        lock (_pending)
        {
            foreach (var (route, dueUs) in _pending.Values)
            {
                if (nowUs >= dueUs && _pending.Remove(route.To))
                    return route;
            }
            return null;
        }
    }
}
