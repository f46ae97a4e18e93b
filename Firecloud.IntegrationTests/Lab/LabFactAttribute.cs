using Firecloud.Lab;
using Xunit;

namespace Firecloud.IntegrationTests.Lab;

/// <summary>Marks a test that needs network namespaces. The test is skipped, with the reason, if they are unavailable.</summary>
[AttributeUsage(AttributeTargets.Method)]
internal sealed class LabFactAttribute : FactAttribute
{
    public LabFactAttribute() => Skip = LabNetwork.WhyNot;
}
