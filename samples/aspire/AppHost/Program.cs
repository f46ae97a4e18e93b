var builder = DistributedApplication.CreateBuilder(args);

var store = builder.AddFirecloud("store", nodes: 4);
builder.AddProject<Projects.Web>("web").WithReference(store).WaitFor(store);

builder.Build().Run();
