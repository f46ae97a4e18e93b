using Firecloud.Transport.Links;
using Firecloud.Transport.Management;
using Xunit;

namespace Firecloud.Tests.Transport.Routing;

public sealed class RelayWarningsTests
{
    private readonly RelayWarnings _warnings = new(delayUs: 100);

    [Fact]
    public void Short_detour_causes_no_warning()
    {
        _warnings.OnRouteChanged(new("a", "b", ["c"]), nowUs: 0);
        Assert.Null(_warnings.TakeDue(99));
        _warnings.OnRouteChanged(new("a", "b", []), nowUs: 99);
        Assert.Null(_warnings.TakeDue(1000));
    }

    [Fact]
    public void Lasting_detour_causes_one_warning_with_its_latest_relay()
    {
        var latest = new RouteChanged("a", "b", ["d"]);
        _warnings.OnRouteChanged(new("a", "b", ["c"]), nowUs: 0);
        _warnings.OnRouteChanged(latest, nowUs: 50);
        Assert.Same(latest, _warnings.TakeDue(100));
        Assert.Null(_warnings.TakeDue(1000));
    }
}
