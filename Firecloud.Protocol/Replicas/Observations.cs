using Firecloud.Protocol.Model;

namespace Firecloud.Protocol.Replicas;

/// <summary>Tells the local range reader whether the intervals of a recent slice are still unchanged in a store.</summary>
internal sealed class Observations
{
    // A reader has only a few rounds in flight. The other observations are abandoned.
    private const int Capacity = 8;

    private readonly List<(ulong Nonce, IReadOnlyList<KeyInterval> Parts)> _unchanged = [];

    public void Start(ulong nonce, IReadOnlyList<KeyInterval> parts)
    {
        if (_unchanged.Count == Capacity)
            _unchanged.RemoveAt(0);
        _unchanged.Add((nonce, parts));
    }

    /// <summary>Ends an observation, and returns true if no record of its intervals has changed since its start.</summary>
    public bool End(ulong nonce) => _unchanged.RemoveAll(observation => observation.Nonce == nonce) > 0;

    /// <summary>Ends the observations of a key. The store must call this method for every change of a record.</summary>
    public void OnReplaced(Key key)
    {
        for (var i = _unchanged.Count - 1; i >= 0; i--)
        {
            if (KeyInterval.AnyContains(_unchanged[i].Parts, key))
                _unchanged.RemoveAt(i);
        }
    }
}
