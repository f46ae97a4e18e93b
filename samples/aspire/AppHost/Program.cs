var builder = DistributedApplication.CreateBuilder(args);

var store = builder.AddFirecloud("store", nodes: 4);
builder.AddDotnetProject("web", "../Web/Web.csproj").WithReference(store).WaitFor(store);

builder.Build().Run();
