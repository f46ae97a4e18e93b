using Akka.Actor;
using Akka.TestKit;
using Xunit;

namespace Firecloud.Tests.Actors;

/// <summary>A <see cref="TestProbe"/> that decodes frames, so that tests assert on protocol messages instead of bytes.</summary>
internal sealed class PeerProbe(TestProbe probe, Func<object, object> decode)
{
    private static readonly object Marker = new();

    public IActorRef Ref => probe.Ref;

    public T ExpectMsg<T>() => Assert.IsAssignableFrom<T>(Next($"{Ref.Path.Name} expected a {typeof(T).Name}."));

    /// <summary>
    /// Asserts without waiting that no message has been sent to the probe. The method sends a marker to the probe, and any
    /// earlier message would arrive ahead of that marker.
    /// </summary>
    public void ExpectNoMsg()
    {
        Ref.Tell(Marker, ActorRefs.NoSender);
        var next = Next($"{Ref.Path.Name} expected its marker.");
        Assert.True(next == Marker, $"{Ref.Path.Name} expected no message but received {next}.");
    }

    /// <summary>Returns the messages that have been sent to the probe so far.</summary>
    public List<T> TakeAll<T>()
    {
        List<T> messages = [];
        Ref.Tell(Marker, ActorRefs.NoSender);
        while (Next($"{Ref.Path.Name} expected its marker.") is var next && next != Marker)
            messages.Add(Assert.IsAssignableFrom<T>(next));
        return messages;
    }

    private object Next(string hint) => decode(probe.ExpectMsg<object>(hint: hint));
}
