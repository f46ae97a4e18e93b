namespace Firecloud.Protocol.Coordinators.Origins;

/// <summary>Identifies the source of a request, which determines where the coordinator sends the reply.</summary>
internal interface IRequestOrigin;

/// <summary>The origin of the requests that come from the coordinator's own gateway.</summary>
internal sealed class LocalOrigin : IRequestOrigin
{
    public static readonly LocalOrigin Instance = new();

    private LocalOrigin() { }
}
